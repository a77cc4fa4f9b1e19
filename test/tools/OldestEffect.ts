/** Redirects imports of Effect's packages to older versions. Vitest's workers load it if `SHOAL_TEST_EFFECT` is `oldest`,
 * for the oldest that the library supports, or `workflows`, for the oldest that workflows do. */
import { registerHooks } from "node:module"
import process from "node:process"

const packages = /^(?:effect|@effect\/(platform-node|platform-node-shared|vitest))(?=\/|$)/

const redirect = (specifier: string): string =>
  process.env["SHOAL_TEST_EFFECT"] === "workflows"
    ? specifier.replace(/^effect(?=\/|$)/, "@effect-oldest/workflows")
    : specifier.replace(packages, (_, name = "effect") => `@effect-oldest/${name}`)

registerHooks({ resolve: (specifier, context, next) => next(redirect(specifier), context) })
