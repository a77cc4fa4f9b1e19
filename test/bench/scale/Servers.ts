/** Runs the installed command as a cluster on loopback, and `node:cluster` for comparison. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import type * as Manifest from "../../../src/contract/Manifest.ts"
import * as Isolation from "../../tools/Isolation.ts"
import * as Tokens from "../../tools/Tokens.ts"
import * as Builds from "../Builds.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"

/** `CLI=FILE` selects another build. */
const main = process.env["CLI"] ?? Builds.current()
/** Below the ephemeral range, so that client connections cannot take these ports. */
let nextPort = 21_000

export class Servers implements Disposable {
  readonly ports: Array<number> = []
  readonly pids: Array<number> = []
  readonly #folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-scale-"))
  #deploys = 0

  /** Adds nodes until there are `count`. With `isPinned`, each gets its own core. */
  async grow(count: number, isPinned = false): Promise<void> {
    for (let index = this.ports.length; index < count; index++) {
      const [seed] = this.ports
      const port = nextPort += 10
      const flags = `up --name n${index + 1} --http 127.0.0.1:${port} --bind 127.0.0.1:${port + 1} --log-level error`
      await this.#spawn(port, [
        ...isPinned ? ["taskset", "-c", String(index)] : [],
        process.execPath,
        main,
        ...flags.split(" "),
        `--data-dir=${Path.join(this.#folder, String(index))}`,
        ...seed === undefined ? [] : ["--join", `127.0.0.1:${seed + 1}`]
      ])
    }
  }

  startBaseline(): Promise<void> {
    const port = nextPort += 10
    return this.#spawn(port, [process.execPath, Path.join(import.meta.dirname, "ClusterMain.js"), String(port)])
  }

  /** Deploys `work.js` under a new name, so that it begins with one instance. Returns its path. */
  async deploy(limits: Manifest.PartialLimits): Promise<string> {
    const service = `work${++this.#deploys}`
    const bundle = Fs.readFileSync(Path.join(import.meta.dirname, "work.js")).toString("base64")
    const response = await fetch(`http://127.0.0.1:${this.ports[0]}/system/functions`, {
      method: "POST",
      headers: { "content-type": "application/json", ...Tokens.read(Path.join(this.#folder, "0")) },
      body: JSON.stringify({ service, bundle, limits: { idleMs: 5000, ...limits } })
    })
    if (!response.ok) throw new Error(`the deploy failed: ${await response.text()}`)
    await sleep(500)
    return `/function/${service}`
  }

  async #spawn(port: number, [command = "", ...args]: ReadonlyArray<string>): Promise<void> {
    const env = { PATH: process.env["PATH"], HOME: this.#folder, TMPDIR: this.#folder, NODE_ENV: "production" }
    const child = spawn(command, args, { env: { ...env, ...Isolation.env }, stdio: ["ignore", "ignore", "inherit"] })
    if (child.pid !== undefined) this.pids.push(child.pid)
    this.ports.push(port)
    const deadline = performance.now() + 60_000
    while (!await fetch(`http://127.0.0.1:${port}/readyz`).then(({ ok }) => ok, () => false)) {
      if (child.exitCode !== null || performance.now() > deadline) throw new Error(`no server started on port ${port}`)
      await sleep(50)
    }
  }

  [Symbol.dispose](): void {
    for (const pid of this.pids.flatMap(ProcessTree.pids)) {
      try {
        process.kill(pid, "SIGKILL")
      } catch {
        // The process has already exited.
      }
    }
    Fs.rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 })
  }
}
