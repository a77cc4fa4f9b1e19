/** Loads `node:http` without the `fetch` client.
 *
 * A regular import evaluates every export, which loads that client at a cost of 60 ms of CPU time and 3 MB per
 * thread. Type-only imports are unaffected. */
import process from "node:process"

export const NodeHttp = process.getBuiltinModule("node:http")
