/** Runs Pebble, Let's Encrypt's test CA, on loopback with real HTTP-01 validation.
 *
 * Pebble resolves names through a DNS stub in this process. Its validation requests go to a relay that stands in for
 * port 80 and forwards each connection to the next of `targets`, as round-robin DNS would. */
import { type ChildProcess, spawn } from "node:child_process"
import * as Dgram from "node:dgram"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Https from "node:https"
import * as Net from "node:net"
import * as Os from "node:os"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import { waitUntil } from "../../tools/Waiting.ts"
import * as TestCertificates from "./TestCertificates.ts"

const host = "127.0.0.1"

export interface Options {
  /** The lifetime of issued certificates. Default: 90 days. */
  readonly validitySeconds?: number
  /** The address of the ACME API, for nodes in other network namespaces. Default: loopback. */
  readonly apiHost?: string
}

const listen = async (server: Net.Server): Promise<number> => {
  await once(server.listen(0, host), "listening")
  return (server.address() as Net.AddressInfo).port
}

const freePorts = async (count: number): Promise<ReadonlyArray<number>> => {
  const servers = Array.from({ length: count }, () => Net.createServer())
  const ports = await Promise.all(servers.map(listen))
  await Promise.all(servers.map((server) => once(server.close(), "close")))
  return ports
}

/** Answers A queries with 127.0.0.1, and all other queries with no records. */
const answerQuery = (query: Buffer): Buffer => {
  const end = query.indexOf(0, 12) + 5
  const isA = query.readUInt16BE(end - 4) === 1
  const header = Buffer.from([...query.subarray(0, 2), 0x85, 0x80, 0, 1, 0, Number(isA), 0, 0, 0, 0])
  const record = Buffer.from(isA ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1] : [])
  return Buffer.concat([header, query.subarray(12, end), record])
}

export class Pebble {
  /** The `HOST:PORT` addresses that receive validation requests. The relay waits until the promise resolves. */
  targets: () => ReadonlyArray<string> | Promise<ReadonlyArray<string>> = () => []
  /** The root of the issued certificates, in PEM format. */
  root = ""
  /** The `shoal up` arguments that select this CA. */
  args: ReadonlyArray<string> = []
  log = ""
  readonly #folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-pebble-"))
  readonly #dns = Dgram.createSocket("udp4")
  readonly #relay = Net.createServer((socket) => void this.#forward(socket))
  #process: ChildProcess | undefined
  #connections = 0

  static async start(options: Options = {}): Promise<Pebble> {
    const pebble = new Pebble()
    try {
      await pebble.#start(options)
      return pebble
    } catch (error) {
      await pebble.stop()
      throw error
    }
  }

  /** The number of orders that the CA has accepted. */
  get orders(): number {
    return this.log.match(/Added order /g)?.length ?? 0
  }

  async stop(): Promise<void> {
    this.#dns.close()
    this.#relay.close()
    if (this.#process?.kill("SIGKILL") === true) await once(this.#process, "exit")
    Fs.rmSync(this.#folder, { recursive: true, force: true })
  }

  async #forward(socket: Net.Socket): Promise<void> {
    socket.on("error", () => socket.destroy())
    const targets = await this.targets()
    const target = targets[this.#connections++ % targets.length]
    if (target === undefined) return void socket.destroy()
    const { hostname, port } = new URL(`http://${target}`)
    const upstream = Net.connect(Number(port || 80), hostname).on("error", () => socket.destroy())
    socket.pipe(upstream)
    upstream.pipe(socket)
  }

  #write(name: string, content: string): string {
    const file = Path.join(this.#folder, name)
    Fs.writeFileSync(file, content)
    return file
  }

  async #start({ apiHost = host, validitySeconds = 90 * 86_400 }: Options): Promise<void> {
    this.#dns.on("message", (query, from) => this.#dns.send(answerQuery(query), from.port, from.address))
    await once(this.#dns.bind(0, host), "listening")
    const { chain, key } = TestCertificates.create([apiHost])
    const certificate = this.#write("api.pem", chain)
    const httpPort = await listen(this.#relay)
    const [api, management] = await freePorts(2)
    const pebble = {
      listenAddress: `${apiHost}:${api}`,
      managementListenAddress: `${host}:${management}`,
      certificate,
      privateKey: this.#write("api.key", key),
      httpPort,
      certificateValidityPeriod: validitySeconds
    }
    const config = this.#write("pebble.json", JSON.stringify({ pebble }))
    const child = this.#process = spawn("pebble", [
      "-config",
      config,
      "-dnsserver",
      `${host}:${this.#dns.address().port}`
    ], {
      // Validate every order, without Pebble's random delays, and reject a few nonces.
      env: { PATH: process.env["PATH"], PEBBLE_VA_NOSLEEP: "1", PEBBLE_AUTHZREUSE: "0", PEBBLE_WFE_NONCEREJECT: "3" },
      stdio: ["ignore", "pipe", "pipe"]
    })
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => this.log += chunk)
    await once(child, "spawn")
    const get = (url: string) =>
      new Promise<string | false>((resolve) =>
        Https.get(
          url,
          { ca: chain, agent: false, checkServerIdentity: () => undefined },
          (response) => resolve(text(response))
        )
          .on("error", () => resolve(false))
      )
    const directory = `https://${apiHost}:${api}/dir`
    this.root = await waitUntil("Pebble is listening", async () => {
      if (child.exitCode !== null) throw new Error(`Pebble exited: ${this.log}`)
      return await get(directory) && await get(`https://${host}:${management}/roots/0`)
    })
    this.args = ["--acme-email", "ops@example.com", "--acme-directory", directory, "--acme-ca", certificate]
  }
}
