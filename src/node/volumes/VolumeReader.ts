/** Runs the process that reads a volume, and pauses the app when that process asks. See `ScanMain`. */
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs/promises"
import process from "node:process"
import { text } from "node:stream/consumers"
import * as Volume from "../../contract/protocol/Volume.ts"
import * as Directory from "../../os/Directory.ts"
import * as EntryPoint from "../../os/EntryPoint.ts"
import { type Profile, Sandbox } from "../../runtime/executor/sandbox/Sandbox.ts"
import type { Input, Output, Report } from "../../runtime/executor/scan/ScanMessages.ts"
import * as VolumePause from "./VolumePause.ts"

const scanMain = EntryPoint.path(new URL("../../runtime/executor/ScanMain.ts", import.meta.url))

const invalid = (): Error => new Error("the process that reads the volume sent invalid data")

const isReport = (output: Output): output is Report => typeof output === "object" && "_tag" in output

/** Decodes the output in batches. A report is always in a batch of its own. */
async function* decode(child: ChildProcess): AsyncGenerator<ReadonlyArray<Volume.Change> | Report, never> {
  if (child.stdout === null || child.stderr === null) throw new Error("cannot start the process that reads the volume")
  const ended = Promise.all([text(child.stderr), once(child, "close")])
  ended.catch(() => {}) // It is awaited below.
  let parts = new Array<Buffer>()
  let length = 0
  let needed = 4
  for await (const data of child.stdout) {
    parts.push(data)
    if ((length += data.length) < needed) continue
    const batch: Array<Volume.Change> = []
    let pending = Buffer.concat(parts)
    while (pending.length >= (needed = 4 + (pending.length < 4 ? 0 : Math.abs(pending.readInt32BE())))) {
      const body = pending.subarray(4, needed)
      const output: Output = pending.readInt32BE() < 0 ? JSON.parse(String(body)) : body
      pending = pending.subarray(needed)
      if (isReport(output)) yield* [batch.splice(0), output]
      else batch.push(output)
    }
    if (needed > 4 + Volume.chunkBytes) throw invalid()
    ;[parts, length] = [[pending], pending.length]
    yield batch
  }
  const [errors, [code, signal]] = await ended
  throw new Error(errors.slice(0, 500) || `the process that reads the volume ended with ${signal ?? code}`)
}

export class VolumeReader {
  outcome: Volume.Outcome = {
    isAtomic: false,
    omitted: { count: 0, examples: [] },
    damaged: { count: 0, examples: [] }
  }
  /** Whether the app could notice the pause of the last pass. */
  wasPauseNoticeable = false
  readonly #root: string
  readonly #sandbox: Sandbox | undefined
  readonly #child: ChildProcess
  readonly #output: ReturnType<typeof decode>
  #pause: Promise<VolumePause.Pause> | undefined

  /** The caller must `close` the result. */
  static async start(root: string, profile: Profile | undefined): Promise<VolumeReader> {
    if (profile === undefined) await Directory.remove(`${root}.scratch`).then(() => Fs.mkdir(`${root}.scratch`))
    const sandbox = profile && new Sandbox(profile)
    // The capability reaches only the files of the node's user, and lets the process read them whatever their modes.
    // An old bubblewrap may be set-user-ID, and would then refuse it.
    if (profile?.isLegacy === false) sandbox?.mounts.push("--cap-add", "CAP_DAC_READ_SEARCH")
    return new VolumeReader(root, sandbox)
  }

  private constructor(root: string, sandbox: Sandbox | undefined) {
    sandbox?.mounts.push("--ro-bind", root, root)
    const args = ["--no-warnings", "--max-semi-space-size=4", scanMain, root, sandbox ? "/tmp" : `${root}.scratch`]
    const stdio = ["pipe", "pipe", "pipe"] as const
    this.#root = root
    this.#sandbox = sandbox
    this.#child =
      sandbox?.spawn({ args: [process.execPath, ...args], cwd: "/", env: {}, stdio, memoryMb: 0, isHost: true })
        ?? spawn(process.execPath, args, { stdio: [...stdio], env: {} })
    this.#child.stdin?.on("error", () => {}) // Reading the output reports why the process has ended.
    this.#child.on("error", () => {}) // So it does if the process could not start.
    this.#output = decode(this.#child)
  }

  send(input: Input): Promise<void> {
    return new Promise((resolve) => this.#child.stdin?.write(`${JSON.stringify(input)}\n`, () => resolve()))
  }

  async measure(): Promise<{ readonly bytes: number; readonly files: number }> {
    void this.send({ _tag: "Measure" })
    for (;;) {
      const output = await this.#next()
      if ("_tag" in output && output._tag === "Measured") return output
    }
  }

  /** Starts a pass, and returns a function that reads its next changes, or undefined once it has ended. */
  pass(pass: Volume.Pass, room: number): () => Promise<ReadonlyArray<Volume.Change> | undefined> {
    let mayPause = pass._tag === "paused"
    let wasPaused = true
    this.wasPauseNoticeable = false
    void this.send({ _tag: "Pass", pass, room, mapped: pass._tag === "stopped" ? [] : VolumePause.mapped(this.#root) })
    return async () => {
      const output = await this.#next()
      if (!("_tag" in output)) return output
      if (output._tag === "Pause") {
        if (pass._tag !== "paused" || !mayPause) throw invalid()
        mayPause = false
        const { isNoticeable, leftMs, mapped } = await (this.#pause = VolumePause.pause(this.#root, pass.maxMs))
        this.wasPauseNoticeable = isNoticeable
        void this.send({ _tag: "Paused", leftMs, mapped })
      }
      if (output._tag === "Resume") wasPaused = (await this.#pause)?.resume() === true
      if (output._tag !== "Done") return []
      this.outcome = { omitted: output.omitted, damaged: output.damaged, isAtomic: output.isAtomic && wasPaused }
      return undefined
    }
  }

  async close(): Promise<void> {
    await this.#pause?.then(({ resume }) => resume(), () => {}) // The pass has reported a failure to pause.
    this.#child.kill("SIGKILL")
    this.#child.stdout?.destroy()
    await (this.#sandbox?.close() ?? Directory.remove(`${this.#root}.scratch`))
  }

  async #next(): Promise<ReadonlyArray<Volume.Change> | Report> {
    const { value } = await this.#output.next()
    if (!("_tag" in value) || value._tag !== "Failed") return value
    throw Object.assign(new Error(value.message), value.isFull && { code: "ENOSPC" })
  }
}
