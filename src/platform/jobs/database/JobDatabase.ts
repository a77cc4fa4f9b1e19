/** A `JobDisk` backed by SQLite. The database runs on its own thread, so that disk I/O never delays gossip. Neither the
 * thread nor the database exists until the node receives its first job. */
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { Worker } from "node:worker_threads"
import * as Batcher from "../../../library/actor/Batcher.ts"
import * as Problems from "../../../library/actor/Problems.ts"
import { Channel, type Notification, type Request } from "../../../os/Channel.ts"
import * as DataDirectory from "../../../os/DataDirectory.ts"
import * as PackageFile from "../../../os/PackageFile.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as JobDisk from "../store/JobDisk.ts"
import type { JobRecord } from "../store/JobRecord.ts"
import { JobStoreError } from "../store/JobStore.ts"
import type * as Ledger from "../store/Ledger.ts"
import * as StoreRules from "../store/StoreRules.ts"

export interface Settings {
  readonly file: string
  readonly self: string
}

export interface DatabaseApi {
  readonly run: Request<ReadonlyArray<Ledger.Command>, Reply>
  readonly close: Notification
}

export interface Rebuild {
  /** The number of jobs that were still readable. */
  readonly kept: number
  /** The new path of the damaged file. */
  readonly movedTo: string
}

export type Reply =
  & { readonly rebuilt?: Rebuild | undefined }
  & ({ readonly results: ReadonlyArray<unknown> } | { readonly error: string; readonly isFull: boolean })

const requestTimeout = "30 seconds"
const closeTimeout = "5 seconds"
const unresponsive: Reply = { error: "the disk is not responding", isFull: false }
const damageKey = "jobs/damage"

/** The problem lasts until the damaged file is deleted or the node restarts. */
const reportDamage = ({ kept, movedTo }: Rebuild, hasPeers: boolean): Effect.Effect<void> =>
  !Fs.existsSync(movedTo) ? Problems.resolve(damageKey) : Problems.report(damageKey, {
    logAs: [
      hasPeers ? "the job database is corrupt; restoring its jobs from other nodes" : "the job database is corrupt"
    ],
    check: "jobs",
    message: `the job database was damaged, and has been rebuilt with the ${kept} jobs that were still readable; ` +
      (hasPeers
        ? "any others are restored from the other nodes"
        : "any others are lost unless another node has a copy"),
    remedy: `Check the disk, then delete ${movedTo}.`,
    isWarning: hasPeers
  })

const main = () => new URL("./DatabaseMain.ts", import.meta.url)

const sizeOf = ([operation, input]: Ledger.Command): number =>
  1024 + (operation === "add" ? (input as JobRecord).element?.length ?? 0 : 0)

/** Starts the database thread, which accepts only one request at a time. */
const start = async (settings: Settings) => {
  await DataDirectory.make(Path.dirname(settings.file))
  const worker = new Worker(PackageFile.find("platform/jobs/database/DatabaseMain", main), {
    name: "jobs",
    workerData: settings,
    resourceLimits: { maxYoungGenerationSizeMb: 8 }
  })
  const channel = new Channel<DatabaseApi, unknown>((message) => worker.postMessage(message))
  let failure = "the database thread stopped"
  worker.on("message", channel.receive)
  worker.on("error", (error) => failure = String(error))
  const exited = new Promise<void>((resolve) => worker.once("exit", () => resolve(channel.close())))
  return {
    isRunning: () => worker.threadId >= 0,
    request: async (commands: ReadonlyArray<Ledger.Command>): Promise<Reply> =>
      await channel.ask("run", commands) ?? { error: failure, isFull: false },
    close: (): Promise<void> => {
      channel.notify("close", undefined)
      return exited
    },
    abandon: (): void => worker.unref()
  }
}

export const make = Effect.fnUntraced(function*(
  settings: Settings,
  hasPeers: Effect.Effect<boolean> = Effect.succeed(false)
): Effect.fn.Return<JobDisk.JobDisk, never, Scope.Scope> {
  const { file, self } = settings
  let thread: Awaited<ReturnType<typeof start>> | undefined
  let isUsed = Fs.existsSync(file)
  let isBusy = false
  const rebuilds: Array<Rebuild> = []
  yield* Effect.addFinalizer(() =>
    Effect.timeoutOrElse(Effect.interruptible(Effect.promise(async () => thread?.close())), {
      duration: closeTimeout,
      orElse: () => Effect.sync(() => thread?.abandon())
    })
  )

  const request = async (commands: ReadonlyArray<Ledger.Command>): Promise<Reply> => {
    if (isBusy) return unresponsive
    isBusy = true
    try {
      if (thread?.isRunning() !== true) thread = await start(settings)
      const reply = await thread.request(commands)
      if (reply.rebuilt !== undefined) rebuilds.push(reply.rebuilt)
      return reply
    } catch (cause) {
      return { error: SystemError.explainFile(cause, file), isFull: SystemError.codeOf(cause) === "ENOSPC" }
    } finally {
      isBusy = false
    }
  }

  const run = Effect.fnUntraced(function*(commands: ReadonlyArray<Ledger.Command>) {
    const reply = yield* Effect.timeoutOrElse(Effect.promise(() => request(commands)), {
      duration: requestTimeout,
      orElse: () => Effect.succeed(unresponsive)
    })
    const latest = rebuilds.at(-1)
    if (latest !== undefined && (latest === reply.rebuilt || commands.some(([operation]) => operation === "correct"))) {
      yield* reportDamage(latest, yield* hasPeers)
    }
    if ("results" in reply) return reply.results
    const message = `node ${self} cannot use its job database ${file}: ${reply.error}`
    return yield* reply.isFull ? StoreRules.diskFull(self) : new JobStoreError({ reason: "Unavailable", message })
  })

  const batcher = Batcher.make({ run, sizeOf, overflow: StoreRules.queueFull, fork: yield* FiberSet.makeRuntime() })
  const empty = JobDisk.makeMemory({ self })
  return {
    rebuilds: () => rebuilds.length,
    run: (operation, input) =>
      Effect.suspend(() => {
        isUsed ||= operation === "add" || operation === "merge"
        if (!isUsed) return empty.run(operation, input)
        return batcher.submit([operation, input]) as Effect.Effect<Ledger.Output<typeof operation>, JobStoreError>
      })
  }
})
