/** The services that the realistic functions depend on: PostgreSQL, and an HTTP API that also stands in for S3. Both
 * record every order, so that a repeated POST can be detected. */
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Http from "node:http"
import Pg from "pg"
import { LocalPostgres } from "../../../platform/jobs/store/LocalPostgres.ts"

const port = 8900

export class Backends {
  readonly #postgres = new LocalPostgres()
  /** Functions without the secret send `none`. */
  readonly #keys = ["none"]
  readonly #orders: Array<number> = []
  readonly #server = Http.createServer((request, response) => {
    request.resume().on("end", () => this.#respond(request, response))
  })

  get env(): Readonly<Record<string, string>> {
    return { UPSTREAM: `http://127.0.0.1:${port}` }
  }

  get databaseUrl(): string {
    return this.#postgres.url
  }

  async start(): Promise<void> {
    // Closing an idle connection could race with a function's next request.
    this.#server.keepAliveTimeout = 0
    await once(this.#server.listen(port, "127.0.0.1"), "listening")
    await this.#postgres.start()
    await this.#query("create table orders (id int)")
  }

  stop(): Promise<void> {
    this.#server.close()
    return this.#postgres.remove()
  }

  issueKey(): string {
    const key = randomBytes(16).toString("hex")
    this.#keys.push(key)
    return key
  }

  /** Returns the ID of each order, once for every time that it was placed. */
  async orders(): Promise<ReadonlyArray<number>> {
    return [...this.#orders, ...(await this.#query("select id from orders")).map(({ id }) => id)]
  }

  async #query(text: string): Promise<ReadonlyArray<{ readonly id: number }>> {
    const client = new Pg.Client(this.databaseUrl)
    await client.connect()
    return client.query(text).then(({ rows }) => rows).finally(() => client.end())
  }

  #respond({ headers: { authorization = "" }, method, url = "" }: Http.IncomingMessage, response: Http.ServerResponse) {
    const [, collection, id] = /^\/(\w+)\/(\d+)/.exec(url) ?? []
    if (!this.#keys.some((key) => authorization.includes(key))) return response.writeHead(403).end("unknown key")
    if (method === "GET" && collection === "items") return response.end(`item ${id}`)
    if (method !== "PUT" || collection !== "orders") return response.writeHead(404).end("unknown route")
    this.#orders.push(Number(id))
    return response.end()
  }
}
