/** The `shoal/sql` entry point: a function's SQL databases. It does not load Effect. */

// Functions

/** Opens a function's SQL databases, and declares their types. */
export * as Sql from "./Sql.ts"
