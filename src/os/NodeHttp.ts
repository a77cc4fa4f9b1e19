/** `node:http`, without what `fetch` is made of.
 *
 * An import of `node:http` reads all that it exports, and some of that loads the whole client behind `fetch`: 60 ms of
 * processor time and 3 MB in each thread. Types are imported as usual. */
import process from "node:process"

export const NodeHttp = process.getBuiltinModule("node:http")
