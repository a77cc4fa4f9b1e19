/** Runs the operations on a directory in a child process, each with a deadline.
 *
 * A call to a share that has stopped responding blocks its thread, and no timeout can free that. The node has only
 * four such threads, which its worker threads share, so only another process can be given up. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import process from "node:process"
import * as EntryPoint from "../../../os/EntryPoint.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { OffsiteError } from "./Destination.ts"
import type { Operations, Reply, Request } from "./FolderMessages.ts"

const main = EntryPoint.path(new URL("./FolderMain.ts", import.meta.url))

export const deadlineMs = 60_000
/** The limit for each directory. The kernel can keep a killed process until its share returns. */
const maxProcesses = 3
const pollMs = 250

/** The directory of each process that has not exited. */
const living = new Map<ChildProcess, string>()

export type Call = <K extends keyof Operations>(
  operation: K,
  input: Operations[K]["input"],
  withinMs?: number
) => Effect.Effect<Operations[K]["output"], OffsiteError>

const remedy = "check its disk or its network share"

const failure = (directory: string, cause: string, isFull = false): OffsiteError =>
  new OffsiteError({ message: `cannot use ${directory}: ${cause}`, isFull })

const launch = (directory: string): ChildProcess => {
  if ([...living.values()].filter((each) => each === directory).length >= maxProcesses) {
    throw new Error(`earlier operations on it have not ended; ${remedy}`)
  }
  const child = spawn(process.execPath, [main, directory], {
    env: {},
    stdio: ["ignore", "ignore", "ignore", "ipc"],
    serialization: "advanced"
  })
  if (child.pid !== undefined) living.set(child, directory)
  return child.once("exit", () => living.delete(child))
}

/** Once an operation has missed its deadline, all others fail too. */
const connect = (directory: string): { readonly call: Call; readonly stop: (cause: string) => OffsiteError } => {
  const child = launch(directory)
  const pending = new Map<number, (result: Effect.Effect<unknown, OffsiteError>) => void>()
  let ended: OffsiteError | undefined
  let lastId = 0
  const stop = (cause: string): OffsiteError => {
    if (ended !== undefined) return ended
    ended = failure(directory, cause)
    if (child.pid !== undefined) child.kill("SIGKILL")
    child.channel?.unref()
    child.unref()
    for (const resume of pending.values()) resume(Effect.fail(ended))
    return ended
  }
  child.on("error", (cause) => stop(`its process failed: ${cause.message}`))
  child.on("exit", (code, signal) => stop(`its process ended with ${signal ?? `code ${code}`}`))
  child.on(
    "message",
    (reply: Reply) =>
      pending.get(reply.id)?.(
        "failure" in reply ? Effect.fail(failure(directory, reply.failure, reply.isFull)) : Effect.succeed(reply.output)
      )
  )
  const call: Call = <K extends keyof Operations>(operation: K, input: Operations[K]["input"], withinMs = deadlineMs) =>
    Effect.suspend(() => {
      const id = ++lastId
      return Effect.callback<unknown, OffsiteError>((resume) => {
        if (ended !== undefined) return resume(Effect.fail(ended))
        pending.set(id, resume)
        if (child.connected) child.send({ id, operation, input } satisfies Request<K>)
      }).pipe(
        Effect.map((output) => output as Operations[K]["output"]),
        Effect.ensuring(Effect.sync(() => pending.delete(id))),
        Effect.timeoutOrElse({
          duration: withinMs,
          orElse: () => Effect.fail(stop(`it did not respond for ${Math.round(withinMs / 1000)} seconds; ${remedy}`))
        })
      )
    })
  return { call, stop }
}

/** Starts a process, which ends with the scope. If there are too many, it waits for its turn. */
export const start = (directory: string): Effect.Effect<Call, OffsiteError, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.try({ try: () => connect(directory), catch: (cause) => failure(directory, SystemError.messageOf(cause)) }),
    ({ stop }) => Effect.sync(() => void stop("it has been closed"))
  ).pipe(
    Effect.retry({ schedule: Schedule.spaced(pollMs), times: deadlineMs / pollMs }),
    Effect.map(({ call }) => call)
  )
