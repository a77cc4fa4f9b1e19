/** Runs one task under a supervisor process of its own (`TaskMain`), and reads the task's output.
 *
 * Invariants: F2, M5 (a slow reader slows the command down, and log lines are rate-limited). */
import { spawn } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import { PassThrough, type Readable } from "node:stream"
import { setTimeout as sleep } from "node:timers/promises"
import { fileURLToPath } from "node:url"
import type * as Executor from "../../functions/protocol/Executor.ts"
import * as TaskLink from "../../functions/protocol/TaskLink.ts"
import { Output } from "../process/Output.ts"
import * as ProcessGroup from "../process/ProcessGroup.ts"
import type { Profile } from "../sandbox/Sandbox.ts"

export interface Settings {
  readonly graceMs: number
  readonly nice: number
  /** Set if the node isolates functions. */
  readonly profile?: Profile | undefined
  readonly onLog: (log: Executor.Log) => void
}

export interface Start extends Omit<Settings, "onLog">, TaskLink.Invocation, Executor.Limits {
  /** The directory with the app's cached files. */
  readonly source: string
  readonly name: string
  readonly env: Executor.TaskSpec["env"]
}

export type FromSupervisor = { readonly pid: number } | { readonly exit: TaskLink.Exit }

/** How long to wait for more output after the task has ended. A process that has left the group can keep a pipe open. */
const flushMs = 1000
const tickMs = 200

/** Passes a pipe's data to `use`. Time spent in `use` does not count toward `flushMs`, so a slow reader loses nothing. */
const drain = async (pipe: Readable, ended: Promise<unknown>, use: (data: Buffer) => Promise<void>) => {
  let isBusy = false
  void ended.then(async () => {
    for (let waitedMs = 0; waitedMs < flushMs && !pipe.destroyed; waitedMs += isBusy ? 0 : tickMs) await sleep(tickMs)
    pipe.destroy()
  })
  for await (const data of pipe) {
    isBusy = true
    await use(data)
    isBusy = false
  }
}

export const run = (spec: Executor.TaskSpec, { graceMs, nice, onLog, profile }: Settings): Executor.Task => {
  const { command, env, label, limits: { memoryMb }, name, onOutput, timeoutMs, version } = spec
  const child = spawn(process.execPath, [fileURLToPath(new URL("./TaskMain.ts", import.meta.url))], {
    stdio: ["ignore", "pipe", "pipe", "ipc"],
    env: { PATH: process.env["PATH"] ?? "/usr/local/bin:/usr/bin:/bin" },
    detached: true
  })
  const ended = Promise.withResolvers<TaskLink.Exit>()
  let group: number | undefined
  child.on("error", (error) => ended.resolve(TaskLink.failed(`could not start: ${error.message}`)))
  child.on("message", (message: FromSupervisor) => {
    group = "pid" in message ? message.pid : undefined
    if ("exit" in message) ended.resolve(message.exit)
    else spec.onStarted()
  })
  child.on("disconnect", () => {
    if (group !== undefined) ProcessGroup.signal(group, "SIGKILL")
    ended.resolve(TaskLink.failed("lost its supervisor process"))
  })
  const send = (message: Start | "stop"): void => void (child.connected && child.send(message, () => {}))
  send({ source: Path.dirname(spec.bundlePath), command, env, graceMs, memoryMb, name, nice, profile, timeoutMs })
  const logs = { stdout: new PassThrough(), stderr: new PassThrough() }
  const instance = `task-${child.pid}`
  const output = new Output((line) =>
    onLog({ ...line, instance, name, version, text: line.text === "" ? "" : `[${label ?? "run"}] ${line.text}` })
  )
  output.follow(logs)
  const reading = (["stdout", "stderr"] as const).map(async (stream) => {
    const pipe = child[stream]
    if (!pipe) return
    await drain(pipe, ended.promise, async (data) => {
      if (label !== undefined) await new Promise((written) => logs[stream].write(data, written))
      await onOutput?.({ stream, data })
    }).catch(() =>
      output.writer.line("warn", `stopped reading ${stream}, which was still open after the command ended`)
    )
    logs[stream].end()
  })
  const exited = Promise.all(reading).then(() => ended.promise)
  return {
    exited,
    stop: async () => {
      send("stop")
      await ended.promise
      setTimeout(() => [child.stdout, child.stderr].forEach((pipe) => pipe?.destroy()), 2 * flushMs).unref()
      await exited
    }
  }
}
