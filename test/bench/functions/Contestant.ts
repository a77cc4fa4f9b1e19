/** Runs each server under comparison in its own process and directory. */
import { type ChildProcess, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Isolation from "../../tools/Isolation.ts"
import type { Target } from "./Client.ts"
import * as ProcessTree from "./ProcessTree.ts"

export interface Contestant {
  readonly name: string
  /** The bundled Shoal CLI, or undefined for a bare server. */
  readonly main: string | undefined
}

export interface Server extends Target {
  readonly name: string
  readonly pid: number
  /** The time from process start to the function's first response. */
  readonly startMs: number
  readonly stop: () => Promise<void>
  /** Shuts the server down gracefully. */
  readonly leave: () => Promise<void>
}

const limitMs = 60_000
const functionFile = Path.join(import.meta.dirname, "hello.js")

const answers = async ({ path, port }: Target): Promise<boolean> => {
  try {
    const response = await fetch(`http://127.0.0.1:${port}${path}`)
    return response.status === 200 && (await response.text()).length > 0
  } catch {
    return false
  }
}

const until = async (target: Target, child: ChildProcess): Promise<void> => {
  const end = performance.now() + limitMs
  while (!await answers(target)) {
    if (child.exitCode !== null || performance.now() > end) throw new Error(`no response from ${target.path}`)
    await sleep(2)
  }
}

const deploy = async (folder: string, port: number): Promise<void> => {
  const response = await fetch(`http://127.0.0.1:${port}/system/functions`, {
    method: "POST",
    headers: { "content-type": "application/json", ...Isolation.headersFor(Path.join(folder, "data")) },
    body: JSON.stringify({ service: "hello", bundle: Fs.readFileSync(functionFile).toString("base64") })
  })
  if (response.status !== 200) throw new Error(`the function was not deployed: ${await response.text()}`)
}

const argumentsOf = (folder: string, port: number): ReadonlyArray<string> => [
  "up",
  "--name",
  "n1",
  "--http",
  `127.0.0.1:${port}`,
  "--bind",
  "127.0.0.1:0",
  "--data-dir",
  Path.join(folder, "data"),
  "--log-level",
  "warn"
]

/** Starts the server in `folder`, which keeps the deployed function across restarts. */
export const start = async ({ main, name }: Contestant, folder: string, port: number): Promise<Server> => {
  const home = Path.join(folder, "home")
  const isFirst = !Fs.existsSync(home)
  Fs.mkdirSync(home, { recursive: true })
  const env = { PATH: process.env["PATH"], HOME: home, TMPDIR: home, NODE_ENV: "production", ...Isolation.env }
  const began = performance.now()
  const child = spawn(
    process.execPath,
    main === undefined
      ? [Path.join(import.meta.dirname, "BareMain.js"), String(port)]
      : [main, ...argumentsOf(folder, port)],
    { env, stdio: ["ignore", "ignore", "inherit"] }
  )
  const { pid } = child
  if (pid === undefined) throw new Error(`${name} could not be started`)
  const exited = new Promise((resolve) => child.once("exit", resolve))
  const stop = async (): Promise<void> => {
    // A graceful shutdown would take seconds.
    for (const each of ProcessTree.pids(pid)) {
      try {
        process.kill(each, "SIGKILL")
      } catch {
        // The process has already exited.
      }
    }
    await exited
  }
  const leave = async (): Promise<void> => {
    child.kill("SIGTERM")
    await exited
  }
  const target = { port, path: main === undefined ? "/" : "/function/hello" }
  try {
    if (main !== undefined && isFirst) {
      await until({ port, path: "/readyz" }, child)
      await deploy(folder, port)
    }
    await until(target, child)
    return { ...target, name, pid, startMs: performance.now() - began, stop, leave }
  } catch (error) {
    await stop()
    throw error
  }
}
