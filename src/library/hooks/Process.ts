/** Runs a handler command in its own process group.
 *
 * A run lasts until every process in the group has exited. That includes background jobs, unless they were detached
 * with `setsid`. This module avoids Effect to keep the helper process (`StarterMain`) small. */
import { type ChildProcess, spawn } from "node:child_process"
import { readdir, readFile } from "node:fs/promises"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Pipes from "../../os/process/Pipes.ts"
import * as ProcessStat from "../../os/process/ProcessStat.ts"
import * as Signal from "../../os/process/Signal.ts"
import * as SystemError from "../../os/SystemError.ts"
import type { Input } from "./Handler.ts"

/** Why a run failed and how to fix it. */
export interface RunFailure {
  readonly problem: string
  readonly remedy: string
  /** The last line of output. */
  readonly output?: string
}

/** A command that writes more bytes than this is killed. */
const maxOutput = 1024 * 1024
/** How many trailing bytes of output to keep for the log. */
const keptOutput = 2048
const shownOutput = 200
/** The delay between SIGTERM and SIGKILL. */
const killMs = 2000
/** How long to wait for a killed process to exit. The wait is limited because the process may be stuck in the
 * kernel. */
const exitTimeoutMs = 10_000
/** The initial interval for polling the process group. It doubles after each poll. */
const pollMs = 25
const maxPollMs = 400
/** How long to wait for remaining output after the command exits. */
const closeMs = 100

/** Runs a command and resolves to undefined on success. Aborting `signal` kills the command's processes and waits for
 * them to exit. If `capture` is set, the command's output is appended to `captured`. */
export const run = async (
  { capture, command, stdin, variables }: Input & { readonly command: string },
  signal: AbortSignal,
  captured: Array<Buffer> = []
): Promise<RunFailure | undefined> => {
  const running = start(command, variables)
  if (!("child" in running)) return running
  const { child } = running
  const stopped = Promise.withResolvers<undefined>()
  const onAbort = () => void end(child.pid).then(() => stopped.resolve(undefined))
  signal.addEventListener("abort", onAbort, { once: true })
  if (signal.aborted) onAbort()
  const output = new Output(() => void end(child.pid))
  child.stdout?.on("data", (part: Buffer) => output.add(part))
  child.stderr?.on("data", (part: Buffer) => output.add(part))
  if (capture !== undefined) {
    let room = capture.bytes
    const collect = (part: Buffer) => {
      if (room >= 0) captured.push(part)
      room -= part.length
    }
    child.stdout?.on("data", collect)
    if (capture.stderr) child.stderr?.on("data", collect)
  }
  child.stdin?.on("error", () => {}) // scripts may exit without reading stdin
  child.stdin?.end(stdin)
  try {
    const trouble = waitForExit(child, output, signal).then((found) => signal.aborted ? stopped.promise : found)
    return await Promise.race([stopped.promise, trouble])
  } finally {
    signal.removeEventListener("abort", onAbort)
    child.stdout?.destroy()
    child.stderr?.destroy()
  }
}

const waitForExit = async (
  child: ChildProcess,
  output: Output,
  signal: AbortSignal
): Promise<RunFailure | undefined> => {
  const closed = Pipes.whenClosed(child)
  const exited = await new Promise<Exited | Error>((resolve) => {
    child.once("error", resolve)
    child.once("exit", (code, killed) => resolve({ code, signal: killed }))
  })
  if (exited instanceof Error) return notStarted(exited)
  for (let wait = pollMs; !signal.aborted && await isAlive(child.pid); wait = backOff(wait)) await sleep(wait)
  await Promise.race([closed, sleep(closeMs)])
  return toFailure(exited, output)
}

const start = (command: string, variables: Readonly<Record<string, string>>) => {
  try {
    const child = Pipes.attach((stdout, stderr) =>
      spawn("/bin/sh", ["-c", command], {
        env: { ...process.env, ...variables },
        detached: true,
        stdio: ["pipe", stdout, stderr]
      })
    )
    return { child }
  } catch (error) {
    return notStarted(error)
  }
}

const notStarted = (error: unknown): RunFailure => ({
  problem: `failed to start: ${SystemError.messageOf(error)}`,
  remedy: "check the node's memory, process and open file limits"
})

type Pid = ChildProcess["pid"]

/** Checks whether any process in the group is running. Ignores zombies, which may never be reaped. */
const isAlive = async (group: Pid): Promise<boolean> => {
  if (!Signal.sendToGroup(group, 0)) return false
  const listed = await readdir("/proc").catch(() => undefined)
  if (listed === undefined) return true
  for (const pid of listed) {
    if (!/^\d+$/.test(pid)) continue
    const stat = ProcessStat.parse(await readFile(`/proc/${pid}/stat`, "latin1").catch(() => ""))
    if (stat.group === group && stat.state !== "Z") return true
  }
  return false
}

const end = async (group: Pid): Promise<void> => {
  Signal.sendToGroup(group, "SIGTERM")
  let waited = 0
  for (let wait = pollMs; waited < exitTimeoutMs && await isAlive(group); wait = backOff(wait)) {
    if (waited >= killMs) Signal.sendToGroup(group, "SIGKILL")
    await sleep(wait)
    waited += wait
  }
}

const backOff = (wait: number): number => Math.min(2 * wait, maxPollMs)

/** Counts a command's output bytes and keeps the tail. */
class Output {
  #bytes = 0
  #end = Buffer.alloc(0)
  readonly #onTooMuch: () => void

  constructor(onTooMuch: () => void) {
    this.#onTooMuch = onTooMuch
  }

  get isOverLimit(): boolean {
    return this.#bytes > maxOutput
  }

  add(part: Buffer): void {
    const was = this.isOverLimit
    this.#bytes += part.length
    this.#end = Buffer.concat([this.#end, part.subarray(-keptOutput)]).subarray(-keptOutput)
    if (!was && this.isOverLimit) this.#onTooMuch()
  }

  get lastLine(): string {
    const lines = this.#end.toString().split(/[\r\n]+/).map((line) => line.replace(/[\p{Cc}\p{Cf}]+/gu, " ").trim())
    return (lines.findLast((line) => line !== "") ?? "").slice(0, shownOutput)
  }
}

interface Exited {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
}

const toFailure = ({ code, signal }: Exited, output: Output): RunFailure | undefined => {
  if (output.isOverLimit) {
    return {
      problem: "killed after writing more than 1 MiB of output",
      remedy: "redirect the handler's output to a file"
    }
  }
  if (code === 0) return undefined
  const lastOutput = output.lastLine === "" ? {} : { output: output.lastLine }
  if (code === 127) {
    return {
      problem: "the handler's command was not found",
      remedy: `use an absolute path, or one relative to ${workingDirectory()}`,
      ...lastOutput
    }
  }
  if (code === 126) {
    return {
      problem: "the handler's command cannot be executed",
      remedy: "make the script executable with chmod +x",
      ...lastOutput
    }
  }
  const how = signal === null ? `exited with code ${code}` : `killed by ${signal}`
  return {
    problem: how,
    remedy: "run the handler manually with the same input to find out why it fails",
    ...lastOutput
  }
}

/** `process.cwd()` throws if the working directory was deleted. */
const workingDirectory = (): string => {
  try {
    return process.cwd()
  } catch {
    return "the working directory"
  }
}
