/** Runs a throwaway PostgreSQL server from Debian's `postgresql` package on loopback. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Path from "node:path"
import { waitUntil } from "../../../tools/Waiting.ts"

export const password = "correct-horse"

const binary = (name: string): string => {
  const [version = ""] = Fs.readdirSync("/usr/lib/postgresql").sort((a, b) => Number(b) - Number(a))
  return Path.join("/usr/lib/postgresql", version, "bin", name)
}

/** PostgreSQL refuses to run as root. */
const user = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : undefined

const freePort = async (): Promise<number> => {
  const server = Net.createServer().listen(0, "127.0.0.1")
  await once(server, "listening")
  const { port } = server.address() as Net.AddressInfo
  await once(server.close(), "close")
  return port
}

export class LocalPostgres {
  /** Outside the test run's temporary directory, which other users cannot enter. */
  readonly #dir = Fs.mkdtempSync("/tmp/shoal-postgres-")
  #port = 0
  #server: ChildProcess | undefined

  get pid(): number {
    return this.#server?.pid ?? 0
  }

  get url(): string {
    return `postgres://shoal:${password}@127.0.0.1:${this.#port}/postgres`
  }

  /** The environment of a node that uses this server. The driver is optional, so the installed package lacks it. */
  get env(): Readonly<Record<string, string>> {
    return { SHOAL_QUEUE: this.url, NODE_PATH: Path.resolve(import.meta.dirname, "../../../../node_modules") }
  }

  /** Starts the server, or restarts it with the same data and port. */
  async start({ fsync = false } = {}): Promise<void> {
    const options = { cwd: this.#dir, ...user }
    if (this.#port === 0) {
      Fs.writeFileSync(Path.join(this.#dir, "password"), password, { mode: 0o644 })
      if (user !== undefined) Fs.chownSync(this.#dir, user.uid, user.gid)
      const args = "-D data -U shoal --pwfile password -A password -E UTF8 --no-locale --no-sync"
      execFileSync(binary("initdb"), args.split(" "), options)
      this.#port = await freePort()
    }
    // A time zone other than UTC exposes queries that depend on it.
    const args = [
      "-D",
      "data",
      "-h",
      "127.0.0.1",
      "-p",
      `${this.#port}`,
      "-k",
      "",
      `--fsync=${fsync}`,
      "-c",
      "timezone=Asia/Tokyo"
    ]
    const server = this.#server = spawn(binary("postgres"), args, { ...options, stdio: ["ignore", "ignore", "pipe"] })
    let log = ""
    server.stderr.on("data", (text) => log += String(text))
    await waitUntil("PostgreSQL is ready", async () => {
      if (server.exitCode !== null) throw new Error(`PostgreSQL exited: ${log}`)
      return log.includes("ready to accept connections")
    })
  }

  async stop(): Promise<void> {
    const server = this.#server
    this.#server = undefined
    if (server?.kill("SIGINT") === true) await once(server, "exit")
  }

  async remove(): Promise<void> {
    await this.stop()
    Fs.rmSync(this.#dir, { recursive: true, force: true })
  }
}
