/** The log lines of a function that its node acts on. PURE. */

/** Marks the lines that a deploy repeats as warnings. */
export const warningPrefix = "shoal: "
