/** The variables that an instance has outside `shoal dev`, unless its function sets them. PURE. */

/** With any other `NODE_ENV`, many frameworks send stack traces to visitors. */
export const variables: Readonly<Record<string, string>> = { NODE_ENV: "production" }
