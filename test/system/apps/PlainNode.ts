/** Runs a server under plain Node.js, as the reference for its behavior and speed on Shoal. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import process from "node:process"
import * as Ports from "../../../src/runtime/executor/process/Ports.ts"
import * as ProcessGroup from "../../../src/runtime/executor/process/ProcessGroup.ts"
import { hangTimeoutMs } from "../../tools/Waiting.ts"

export interface Server extends AsyncDisposable {
  readonly url: string
}

/** Runs `node ARGS` in `cwd`, and waits until it listens on `port`. */
export const start = async (args: ReadonlyArray<string>, cwd: string, port: number): Promise<Server> => {
  const env = { PATH: process.env["PATH"], NODE_ENV: "production", PORT: String(port), HOSTNAME: Ports.loopback }
  const child = spawn(process.execPath, args, { cwd, env, stdio: ["ignore", "ignore", "pipe"], detached: true })
  let stderr = ""
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderr = (stderr + text).slice(-5000)))
  const exit = new AbortController()
  const closed = once(child, "close").then(() => exit.abort())
  const stop = (): Promise<void> => {
    if (child.pid !== undefined && !exit.signal.aborted) ProcessGroup.signal(child.pid, "SIGKILL")
    return closed
  }
  const host = await Ports.waitUntilOpen(port, AbortSignal.any([exit.signal, AbortSignal.timeout(hangTimeoutMs)]))
  if (host !== undefined) return { url: `http://${host}:${port}`, [Symbol.asyncDispose]: stop }
  await stop()
  throw new Error(`node ${args.join(" ")} did not listen: ${stderr}`)
}
