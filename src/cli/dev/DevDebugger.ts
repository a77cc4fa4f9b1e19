/** Keeps a function's instance alive while it is paused in a debugger, for `shoal dev --inspect`. */
import * as Effect from "effect/Effect"
import * as Manifest from "../../contract/Manifest.ts"
import type { Bundle } from "../deploy/DeployBundle.ts"
import { Session } from "../Session.ts"

/** A paused instance answers neither its calls nor a health check, and does not exit while a debugger is attached. */
export const adapt = (bundle: Bundle): { readonly bundle: Bundle; readonly limits: Record<string, number> } => {
  if (bundle.runtime !== "process") return { bundle, limits: {} }
  const { health: _, ...options } = bundle.options
  return {
    bundle: { ...bundle, options: { ...options, graceMs: 500 } },
    limits: { instances: 1, minInstances: 1, timeoutMs: Manifest.longestCallMs }
  }
}

/** Prints where each function's debugger listens. */
export const announce = Effect.fnUntraced(function*(bundles: ReadonlyArray<Bundle>, port: number) {
  const { printError } = yield* Session
  for (const [at, { isDebuggable, name }] of bundles.entries()) {
    yield* printError(
      isDebuggable === true
        ? `debug ${name} at 127.0.0.1:${port + at}, from your editor or chrome://inspect\n`
        : `${name} cannot be debugged, because Shoal runs no Node.js module for it\n`
    )
  }
})
