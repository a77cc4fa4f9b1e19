/** Loads `node:http` without the `fetch` client.
 *
 * A regular import evaluates every export, and some exports load that client. This costs 60 ms of CPU time and 3 MB of
 * memory per thread. Type-only imports are unaffected. */
import process from "node:process"

export const NodeHttp = process.getBuiltinModule("node:http")
