/** A `JobDisk` backed by SQLite. The database runs on its own thread, so that disk I/O never delays gossip. Neither the
 * thread nor the database exists until the node receives its first job. */
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { Worker } from "node:worker_threads"
import * as Batcher from "../../jobs/store/Batcher.ts"
import * as JobDisk from "../../jobs/store/JobDisk.ts"
import type { JobRecord } from "../../jobs/store/JobRecord.ts"
import { JobStoreError } from "../../jobs/store/JobStore.ts"
import type * as Ledger from "../../jobs/store/Ledger.ts"
import * as StoreRules from "../../jobs/store/StoreRules.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as PackageFile from "../../os/PackageFile.ts"
import * as SystemError from "../../os/SystemError.ts"

export interface Settings {
  readonly file: string
  readonly self: string
}

export type Request = ReadonlyArray<Ledger.Command> | "close"

export type Reply =
  | { readonly results: ReadonlyArray<unknown>; readonly quarantined: string | undefined }
  | { readonly error: string; readonly isFull: boolean }

const main = () => new URL("./DatabaseMain.ts", import.meta.url)

const sizeOf = ([operation, input]: Ledger.Command): number =>
  1024 + (operation === "add" ? (input as JobRecord).element?.length ?? 0 : 0)

/** Starts the database thread, which accepts only one request at a time. */
const start = async (settings: Settings) => {
  await DataDirectory.make(Path.dirname(settings.file))
  const worker = new Worker(PackageFile.find("node/jobs/DatabaseMain", main), {
    name: "jobs",
    workerData: settings,
    resourceLimits: { maxYoungGenerationSizeMb: 8 }
  })
  let pending = Promise.withResolvers<Reply>()
  let failure = "the database thread stopped"
  worker.on("message", (reply: Reply) => pending.resolve(reply))
  worker.on("error", (error) => failure = String(error))
  const exited = new Promise<void>((resolve) =>
    worker.once("exit", () => resolve(pending.resolve({ error: failure, isFull: false })))
  )
  return {
    isRunning: () => worker.threadId >= 0,
    request: (commands: ReadonlyArray<Ledger.Command>): Promise<Reply> => {
      pending = Promise.withResolvers()
      worker.postMessage(commands)
      return pending.promise
    },
    close: (): Promise<void> => {
      worker.postMessage("close" satisfies Request)
      return exited
    }
  }
}

export const make = Effect.fnUntraced(function*(
  settings: Settings
): Effect.fn.Return<JobDisk.JobDisk, never, Scope.Scope> {
  const { file, self } = settings
  let thread: Awaited<ReturnType<typeof start>> | undefined
  let isUsed = Fs.existsSync(file)
  yield* Effect.addFinalizer(() => Effect.promise(async () => thread?.close()))

  const request = async (commands: ReadonlyArray<Ledger.Command>): Promise<Reply> => {
    try {
      if (thread?.isRunning() !== true) thread = await start(settings)
      return await thread.request(commands)
    } catch (cause) {
      return { error: SystemError.explainFile(cause, file), isFull: SystemError.codeOf(cause) === "ENOSPC" }
    }
  }

  const run = (commands: ReadonlyArray<Ledger.Command>) =>
    Effect.flatMap(Effect.uninterruptible(Effect.promise(() => request(commands))), (reply) => {
      if ("error" in reply) {
        const message = `node ${self} cannot use its job database ${file}: ${reply.error}`
        return Effect.fail(
          reply.isFull ? StoreRules.diskFull(self) : new JobStoreError({ reason: "Unavailable", message })
        )
      }
      if (reply.quarantined === undefined) return Effect.succeed(reply.results)
      const warning = Effect.logWarning("the job database is corrupt; restoring its jobs from other nodes")
      return Effect.as(Effect.annotateLogs(warning, { movedTo: reply.quarantined }), reply.results)
    })

  const batcher = Batcher.make({ run, sizeOf, overflow: StoreRules.queueFull, fork: yield* FiberSet.makeRuntime() })
  const empty = JobDisk.makeMemory({ self })
  return {
    run: (operation, input) =>
      Effect.suspend(() => {
        isUsed ||= operation === "add" || operation === "merge"
        if (!isUsed) return empty.run(operation, input)
        return batcher.submit([operation, input]) as Effect.Effect<Ledger.Output<typeof operation>, JobStoreError>
      })
  }
})
