/** Formats counts and lists for messages. PURE. */

export const pluralize = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? "" : "s"}`

/** Joins the first `limit` items, and counts the rest. */
export const abridge = (items: ReadonlyArray<string>, limit: number): string =>
  items.slice(0, limit).join(", ") + (items.length > limit ? ` and ${items.length - limit} more` : "")
