/** Redirects imports of Effect's packages to the oldest versions that the library supports. Vitest's workers load it if
 * `SHOAL_TEST_EFFECT` is `oldest`. */
import { registerHooks } from "node:module"

const packages = /^(?:effect|@effect\/(platform-node|platform-node-shared|vitest))(?=\/|$)/

registerHooks({
  resolve: (specifier, context, next) =>
    next(specifier.replace(packages, (_, name = "effect") => `@effect-oldest/${name}`), context)
})
