/** A SQLite app, and a client that keeps writing to it and remembers which rows were acknowledged. */
import { setTimeout as sleep } from "node:timers/promises"
import { expect } from "vitest"
import { request, waitUntil } from "./LocalCluster.ts"

export const project = (label: string, file = "data/app.db") => ({
  "package.json": JSON.stringify({ scripts: { start: "node server.js" } }),
  "data/seed.txt": "from the project",
  "server.js": `const fs = require("node:fs")
  const db = new (require("node:sqlite").DatabaseSync)("${file}", { timeout: 5000 })
  db.exec("pragma journal_mode = wal; create table if not exists rows (id integer primary key, padding blob)")
  require("node:http").createServer((request, response) => {
    const [, action, id] = request.url.split("/")
    if (action === "add") db.prepare("insert into rows values (?, randomblob(500))").run(Number(id))
    response.end(action !== "state" ? "${label}" : JSON.stringify({
      ids: db.prepare("select id from rows").all().map(({ id }) => id),
      integrity: db.prepare("pragma integrity_check").get().integrity_check
    }))
  }).listen(process.env.PORT)`
})

export class Writer {
  readonly acknowledged: Array<number> = []
  readonly failures: Array<string> = []
  readonly #urls: () => ReadonlyArray<string>
  #loops: Promise<unknown> = Promise.resolve()
  #isRunning = false
  #serial = 0

  /** `urls` lists the app's address on each node that should receive calls. */
  constructor(urls: () => ReadonlyArray<string>) {
    this.#urls = urls
  }

  start(): void {
    this.#isRunning = true
    this.#loops = Promise.all([this.#loop(), this.#loop()])
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    await this.#loops
  }

  async #loop(): Promise<void> {
    while (this.#isRunning) {
      await sleep(25)
      const [id, urls] = [++this.#serial, this.#urls()]
      const { body, status } = await request(`${urls[id % urls.length]}/add/${id}`, { method: "POST" })
        .catch((error) => ({ status: 0, body: String(error) }))
      if (status === 200) this.acknowledged.push(id)
      else this.failures.push(`${status} ${body}`)
    }
  }

  async read(): Promise<ReadonlySet<number>> {
    const { body, status } = await request(`${this.#urls()[0]}/state`)
    expect(status, body).toBe(200)
    expect(JSON.parse(body).integrity).toBe("ok")
    return new Set(JSON.parse(body).ids)
  }

  /** Waits for more writes, checks that no acknowledged row is missing, and returns the failures since the last check. */
  async verify(): Promise<ReadonlyArray<string>> {
    const { length } = this.acknowledged
    await waitUntil("more writes", () => this.acknowledged.length > length + 10)
    const expected = new Set(this.acknowledged)
    expect([...expected.difference(await this.read())]).toEqual([])
    return this.failures.splice(0)
  }
}
