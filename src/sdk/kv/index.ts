/** The `shoal/kv` entry point: the client of the key-value store. It does not load Effect. */

// Functions

/** Opens a function's key-value bindings, and declares their types. */
export * as Kv from "./Kv.ts"
