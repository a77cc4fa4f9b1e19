/** Resolves the entry points of Shoal's own processes and threads.
 *
 * Tests that import the source redirect them to a built package, which starts several times faster than TypeScript.
 * Callers construct the URL themselves, because the build rewrites that expression. */
import { fileURLToPath } from "node:url"

type Resolver = (main: URL) => URL

let resolver: Resolver = (main) => main

export const url = (main: URL): URL => resolver(main)

export const path = (main: URL): string => fileURLToPath(url(main))

/** Sets the resolver for the programs that this thread starts from now on, and returns the previous one. */
export const redirect = (next: Resolver): Resolver => {
  const previous = resolver
  resolver = next
  return previous
}
