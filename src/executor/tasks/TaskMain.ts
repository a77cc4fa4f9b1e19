/** The entry point of the process that supervises one task, from creating its working directory to removing it.
 *
 * The command inherits this process's output pipes. Invariants: F2 (the command's process group ends with the task,
 * also if the node dies). */
import { constants } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as TaskLink from "../../functions/protocol/TaskLink.ts"
import * as Control from "../Control.ts"
import * as CommandLine from "../process/CommandLine.ts"
import * as LaunchFile from "../process/LaunchFile.ts"
import * as ProcessGroup from "../process/ProcessGroup.ts"
import { type Confinement, type Ending, Supervised } from "../process/Supervised.ts"
import { WorkDirectories } from "../process/WorkDirectories.ts"
import type { FromSupervisor, Start } from "./Task.ts"

/** The grace period after the node has died. It is short, because another node is about to take over the work. */
const orphanGraceMs = 1000

/** Why the task is being stopped. */
let reason: TaskLink.Exit | undefined
let running: { readonly group: Supervised; readonly graceMs: number } | undefined

const stop = (why: TaskLink.Exit = TaskLink.stopped): void => {
  reason ??= why
  void running?.group.stop(running.graceMs)
}

const send = (message: FromSupervisor): Promise<unknown> =>
  new Promise((sent) => process.connected ? process.send?.(message, sent) : sent(undefined))

const toExit = ({ code, kind, message, signal }: Ending, memoryMb: number): TaskLink.Exit => {
  if (kind === "not-started") return TaskLink.failed(`could not start: ${message}`)
  if (kind === "out-of-memory") {
    return { kind: "failed", code: 137, message: `exceeded its memory limit of ${memoryMb} MiB` }
  }
  return signal === null
    ? { kind, code: code ?? 1, message: `exited with code ${code}` }
    : { kind, code: 128 + constants.signals[signal], message: `was killed by ${signal}` }
}

const supervise = async (root: string, start: Start, sandbox?: Confinement): Promise<TaskLink.Exit> => {
  const { env, graceMs, memoryMb, nice, timeoutMs } = start
  const { command: own, entry, script } = LaunchFile.read(root)
  const command = start.command ?? script ?? own ?? (entry && ["node", Path.join(root, entry)])
  if (!command) return TaskLink.failed("could not start: the app has no start command")
  const prepared = CommandLine.prepare({ root, command, env, memoryMb })
  const group = new Supervised({ ...prepared, memoryMb, nice, sandbox, inheritsOutput: true })
  running = { group, graceMs }
  if (group.pid !== undefined) void send({ pid: group.pid })
  if (timeoutMs !== undefined) {
    setTimeout(stop, timeoutMs, { kind: "timeout", code: 124, message: `did not finish within ${timeoutMs / 1000} s` })
  }
  const ending = await group.ended
  running = undefined
  return reason ?? toExit(ending, memoryMb)
}

const run = async (start: Start): Promise<TaskLink.Exit> => {
  const directories = new WorkDirectories()
  // An overlay would lose its files, because the cache keeps a version only while it has instances.
  const profile = start.profile && { ...start.profile, hasOverlay: false }
  const sandbox = profile && new (await import("../sandbox/AppSandbox.ts")).AppSandbox(profile, directories)
  const root = await (sandbox ?? directories).take(start.source, start.name)
  try {
    return reason ?? await supervise(root, start, sandbox)
  } finally {
    await directories.close() // Otherwise, the copy would be kept as a spare.
    await (sandbox ?? directories).release(root)
  }
}

process.on("message", (message: Start | "stop") => {
  if (message === "stop") return stop()
  void run(message)
    .catch((error: Error) => TaskLink.failed(`could not start: ${error.message}`))
    .then((exit) => send({ exit }))
    .then(() => process.exit(0))
})
process.on("disconnect", () => {
  stop()
  setTimeout(() => running?.group.pid && ProcessGroup.signal(running.group.pid, "SIGKILL"), orphanGraceMs)
})
for (const signal of Control.ignoredSignals) process.on(signal, () => {})
process.title = "shoal task"
