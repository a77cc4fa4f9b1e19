/** Strips TypeScript types in a worker thread, so that loading the parser does not block gossip. */
import * as Effect from "effect/Effect"
import { Worker } from "node:worker_threads"

const thread = `
  const { parentPort, workerData } = require("node:worker_threads")
  const { stripTypeScriptTypes } = require("node:module")
  try {
    parentPort.postMessage({ code: stripTypeScriptTypes(workerData) })
  } catch (error) {
    parentPort.postMessage({ problem: String(error.message), stack: String(error.stack) })
  }`

interface Failure {
  readonly problem: string
  readonly stack: string
}

type StripResult = { readonly code: string } | Failure

/** Node reports the line only at the start of the error's stack. */
const describe = ({ problem, stack }: Failure, file: string): string => {
  const line = /^.*:(\d+)\n/.exec(stack)?.[1]
  return `${problem} (${file}${line === undefined ? "" : `:${line}`})`
}

/** Fails on a syntax error, or on syntax that cannot simply be erased, such as `enum`. `file` names the source in that error. */
export const strip = (source: Uint8Array, file: string): Effect.Effect<Uint8Array, string> =>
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
        resume(
          "code" in result ? Effect.succeed(new TextEncoder().encode(result.code)) : Effect.fail(describe(result, file))
        )
    )
    worker.on("error", (error) => resume(Effect.fail(error instanceof Error ? error.message : "the parser failed")))
    return Effect.promise(() => worker.terminate())
  })
