/** Strips TypeScript types in a worker thread, so that loading the parser does not block gossip. */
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

type StripResult = { readonly code: string } | { readonly problem: string }

/** Fails on a syntax error, or on syntax that cannot simply be erased, such as `enum`. */
export const strip = (source: Uint8Array): Effect.Effect<Uint8Array, string> =>
  Effect.callback((resume) => {
    const worker = new Worker(thread, {
      eval: true,
      workerData: new TextDecoder().decode(source),
      stderr: true, // hides the ExperimentalWarning
      resourceLimits: { maxOldGenerationSizeMb: 256 }
    })
    worker.on(
      "message",
      (result: StripResult) =>
        resume("code" in result ? Effect.succeed(new TextEncoder().encode(result.code)) : Effect.fail(result.problem))
    )
    worker.on("error", (error) => resume(Effect.fail(error instanceof Error ? error.message : "the parser failed")))
    return Effect.promise(() => worker.terminate())
  })
