/** The least that Shoal's architecture could cost: `FloorMain.ts ROLE NODE NODES HANDLERS`.
 *
 * Each node has a gateway, a separate process for the functions, and a SQLite thread whose writes are synced on three
 * nodes. There is no sandbox, limit, metric, lease or failover, and functions talk straight to the store's thread. */
import { fork } from "node:child_process"
import * as Fs from "node:fs"
import * as Net from "node:net"
import process from "node:process"
import { Worker } from "node:worker_threads"
import * as Link from "./Link.ts"
import * as Store from "./Store.ts"

type Call = readonly [method: string, target: string, headers: string]

interface Reply {
  readonly status: number
  readonly type: string
  readonly body: string
}

interface Handler {
  fetch(request: Readonly<Record<"headers" | "method" | "url", string>>, env: object): Promise<Reply>
}

const [role, ...args] = process.argv.slice(2)
const [self = "", nodes = "", directory = ""] = args
const pathOf = (name: string): string => `${process.env["SCRATCH"]}/floor-${name}${self}`

const runGateway = async (): Promise<void> => {
  void new Worker(import.meta.filename, { argv: ["store", ...args], name: "kv" })
  fork(import.meta.filename, ["group", ...args])
  const call = await Link.dial<Call, Reply>(pathOf("group"))

  Net.createServer({ noDelay: true }, (socket) => {
    // The load generator resets its connections when it ends.
    socket.on("error", () => socket.destroy()).on("data", (chunk: Buffer) => {
      const head = chunk.toString("latin1")
      const [method = "", target = ""] = head.split(" ", 2)
      call([method, target, head.slice(head.indexOf("\n") + 1)], ({ body, status, type }) => {
        const length = Buffer.byteLength(body)
        socket.write(`HTTP/1.1 ${status} OK\r\ncontent-type: ${type}\r\ncontent-length: ${length}\r\n\r\n${body}`)
      })
    })
  }).listen(9000 + Number(self), "127.0.0.1")
}

const runGroup = async (): Promise<void> => {
  const store = await Link.dial<Store.Request, Store.Result>(pathOf("store"))
  const run = (...request: Store.Request) => new Promise<Store.Result>((done) => store(request, done))
  const DATA = {
    get: async (key: string): Promise<unknown> => JSON.parse(String(await run("get", key))),
    put: (key: string, value: string) => run("put", key, value),
    increment: (key: string, by: number) => run("add", key, by)
  }
  const json = (value: unknown): Reply => ({ status: 200, type: "application/json", body: JSON.stringify(value) })
  Object.assign(globalThis, { Response: { json } })

  const handlers = new Map<string, Handler>()
  for (const file of Fs.readdirSync(directory)) {
    handlers.set(file.replace(".mjs", ""), (await import(`${directory}/${file}`)).default)
  }

  const env = { DATA }
  Link.serve<Call, Reply>(pathOf("group"), ([method, target, headers], done) => {
    const handler = handlers.get(/function\/(\w+)/.exec(target)?.[1] ?? "")
    void handler?.fetch({ method, url: `http://localhost${target}`, headers }, env).then(done)
  })
}

if (role === "gateway") await runGateway()
else if (role === "group") await runGroup()
else Link.serve(pathOf("store"), await Store.open(`${pathOf("store")}.db`, Number(self), Number(nodes)))
