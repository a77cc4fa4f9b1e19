/** Preload this with `--import` to make `src/index.ts` resolve to the installed package. */
import { registerHooks } from "node:module"
import { pathToFileURL } from "node:url"
import * as Installed from "../tools/Installed.ts"

const packed = pathToFileURL(`${Installed.get().folder}/dist/index.js`).href

registerHooks({
  resolve: (specifier, context, next) => {
    if (specifier.endsWith("../src/index.ts")) return next(packed, context)
    // The package and the benchmark must share one copy of Effect.
    return next(specifier, /^@?effect(?:\/|$)/.test(specifier) ? { ...context, parentURL: import.meta.url } : context)
  }
})
