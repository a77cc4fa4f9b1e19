/** A PostgreSQL server that real machines share. It has its own address, so that they can be cut off from it alone. */
import { once } from "node:events"
import * as Net from "node:net"
import { pipeline } from "node:stream"
import { LocalPostgres } from "../../platform/jobs/store/LocalPostgres.ts"
import * as Namespaces from "./Namespaces.ts"

const host = Namespaces.hostOf(Namespaces.database)

export class RealDatabase {
  readonly #postgres = new LocalPostgres()
  /** The server listens on the loopback address, which the machines cannot reach. */
  readonly #relay = Net.createServer({ noDelay: true }, (socket) => {
    const upstream = Net.connect({ host: "127.0.0.1", port: this.#port, noDelay: true })
    pipeline(socket, upstream, socket, () => {}) // nodes crash in mid-query
    socket.unref()
  })
  #started: Promise<unknown> | undefined
  #cuts: ReadonlyArray<() => void> = []

  get #port(): number {
    return Number(new URL(this.#postgres.url).port)
  }

  get url(): string {
    return this.#postgres.url.replace("127.0.0.1", host)
  }

  /** Does nothing after the first call. */
  start(): Promise<unknown> {
    return this.#started ??= this.#postgres.start().then(() => once(this.#relay.listen(this.#port, host), "listening"))
  }

  block(machines: ReadonlyArray<number>): void {
    for (const restore of this.#cuts) restore()
    this.#cuts = machines.map((machine) => Namespaces.cut(machine, Namespaces.database))
  }

  close(): Promise<void> {
    this.block([])
    this.#relay.close()
    return this.#postgres.remove()
  }
}
