/** Makes JavaScript of TypeScript by removing its types, on a thread of its own: the parser is large, and gossip goes on.
 *
 * Boundary: one file, nothing is checked or bundled; what needs more than removal, such as an `enum`, is refused with its place. */
import * as Effect from "effect/Effect"
import { Worker } from "node:worker_threads"

const thread = `
  const { parentPort, workerData } = require("node:worker_threads")
  const { stripTypeScriptTypes } = require("node:module")
  try {
    parentPort.postMessage({ code: stripTypeScriptTypes(workerData) })
  } catch (error) {
    parentPort.postMessage({ problem: String(error.message) })
  }`

type Told = { readonly code: string } | { readonly problem: string }

/** Fails with what is wrong in the source. */
export const strip = (source: Uint8Array): Effect.Effect<Uint8Array, string> =>
  Effect.callback((resume) => {
    const worker = new Worker(thread, {
      eval: true,
      workerData: new TextDecoder().decode(source),
      stderr: true, // it warns of being experimental
      resourceLimits: { maxOldGenerationSizeMb: 256 }
    })
    worker.on("message", (told: Told) =>
      resume("code" in told ? Effect.succeed(new TextEncoder().encode(told.code)) : Effect.fail(told.problem)))
    worker.on("error", (error) =>
      resume(Effect.fail(error instanceof Error ? error.message : "it cannot be read")))
    return Effect.promise(() =>
      worker.terminate()
    )
  })
