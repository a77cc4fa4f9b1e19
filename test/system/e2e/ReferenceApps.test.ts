/** Deploys every function in the README and the reference, as it is printed, from a project that has installed the
 * tarball. Each deploy checks the function's runtime and size. `Guides.test.ts` follows the guides. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "@effect/vitest"
import { createHmac } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { pages, read, root } from "../../../src/build/docs/Repository.ts"
import { type Block, blockOf, blocksOf } from "../../docs/CodeBlocks.ts"
import { LocalPostgres } from "../../platform/jobs/store/LocalPostgres.ts"
import * as Installed from "../../tools/Installed.ts"
import { Project } from "../install/Project.ts"
import * as Site from "./Site.ts"

type Files = Record<string, string>

interface Expected {
  readonly runtime: "worker" | "process" | "static"
  /** Limits the upload, in which base64 makes a bundle a third larger. */
  readonly maxKb: number
}

const tiny: Expected = { runtime: "worker", maxKb: 5 }
const tinyApp: Expected = { runtime: "process", maxKb: 5 }
const routed: Expected = { runtime: "worker", maxKb: 250 }
const withFlows: Expected = { runtime: "worker", maxKb: 500 }
const withEffect: Expected = { runtime: "worker", maxKb: 1800 }

const guide = (name: string, text: string): string => blockOf(`docs/functions/${name}.md`, text)
const reference = (name: string, text: string): string => blockOf(`docs/reference/${name}.md`, text)

const parse = (text: string) => JSON.parse(text.replace(/^\/\/.*/, ""))

/** The code of every test in this file, and the examples that other files run. */
const covered = new Set([
  // `Templates.extended.test.ts` has the toolchains for these.
  reference("apps", "functions_framework"),
  reference("apps", "package main"),
  // These are files of `examples/seats`, whose own tests run below.
  ...["register", "placeOrder", "latestOrders", "sendReceipt"].map((name) => reference("kv", `export const ${name}`)),
  // `Watches.test.ts` deploys `examples/chat`.
  reference("kv", "export const append"),
  reference("kv", "async function* events"),
  // `Workflows.test.ts` deploys `examples/orders`.
  reference("workflows", "export default"),
  // `ReleaseExport.test.ts` deploys this one.
  reference("runtimes", "export const release"),
  // This server embeds a member, and `install/main.ts` runs it.
  blockOf("docs/reference/without-effect.md", "// server.js")
])

let site: Site.Site
let project: Project

beforeAll(async () => {
  const { bin, tarball } = Installed.get()
  site = await Site.start(3, { entry: bin, args: ["--isolation=required"] })
  project = new Project(Path.join(site.cluster.folder, "projects"))
  await project.install(tarball, Path.join(root, "test/system/install/newest"))
  Fs.symlinkSync(Path.join(root, "node_modules/pg"), Path.join(project.folder, "node_modules/pg"))
})
afterAll(() => site?.cluster.stop())

interface Example {
  readonly write: (files: Files) => void
  /** Runs commands with the project's own CLI, and checks each deploy among them. */
  readonly deploy: (commands: string, ...expected: ReadonlyArray<Expected>) => Promise<void>
}

const deployIn = (directory: string): Example["deploy"] => async (commands, ...expected) => {
  const server = site.cluster.node("n1").http
  const results = Fs.mkdtempSync(Path.join(site.cluster.folder, "results-"))
  const script = `cd ${directory}; shoal() { n=$((n + 1)); command shoal "$@" --json > "${results}/$n"; }
    ${commands.replaceAll("http://127.0.0.1:8080", server)}`
  await project.run("sh", ["-ec", script], { ...site.env, SHOAL_SERVER: server, no_proxy: "*" })

  expect(Fs.readdirSync(results)).toHaveLength(expected.length)
  for (const [index, { maxKb, runtime }] of expected.entries()) {
    const deployed = JSON.parse(read(`${results}/${index + 1}`))
    expect(deployed.runtime, deployed.runtimeReason).toBe(runtime)
    expect(deployed.uploadedBytes, deployed.name).toBeLessThan(maxKb * 1000)
  }
}

/** Declares a test that starts with `files` in a directory of its own. */
const example = (title: string, files: Files, run: (example: Example) => Promise<void>): void => {
  for (const code of Object.values(files)) covered.add(code)
  it(title, () => {
    const directory = title.replace(/\W+/g, "-")
    site.write(directory, files)
    return run({ write: (changes) => void site.write(directory, changes), deploy: deployIn(directory) })
  })
}

const get = async (path: string): Promise<string> => (await site.cluster.node("n1").call(`/function/${path}`)).body

const post = async (path: string, body: string): Promise<string> =>
  (await site.cluster.node("n1").call(`/function/${path}`, { method: "POST", body })).body

const output = (): string => site.cluster.nodes.map(({ stderr }) => stderr).join("")

/** A page about functions counts every export, because a route can name any of them. */
const isFunction = ({ code, language, page }: Block): boolean =>
  !["sh", "text"].includes(language) &&
  (/^\s*export (?:default|(?:const|(?:async )?function) (?:handler|scheduled|GET|POST)\b)/m.test(code) ||
    /\bmodule\.exports\b|^exports\.|\.listen\(|^func main\(|^@\w+\./m.test(code) ||
    (/^README|\/(?:handlers|routes|runtimes|kv|sql|jobs|workflows)\.md/.test(page) && /^\s*export /m.test(code)))

it("has a test for every function outside the guides", () => {
  const others = pages.filter((page) => !/^docs\/(?:getting-started|functions)\//.test(page))
  expect(others.flatMap(blocksOf).filter((block) => isFunction(block) && !covered.has(block.code))).toEqual([])
})

const counters = [
  { name: "readme", code: blockOf("README.md", "// visits.js"), flag: "--kv STATS", expected: tiny },
  { name: "volume", code: guide("volumes", "// visit-log.js"), flag: "--volume data", expected: tinyApp }
]

for (const { code, expected, flag, name } of counters) {
  example(`counts visits through every node, with the ${name} example`, { "visits.js": code }, async ({ deploy }) => {
    await deploy(`shoal deploy visits.js --name ${name} ${flag}`, expected)
    for (const [at, node] of site.cluster.nodes.entries()) {
      expect((await node.call(`/function/${name}`)).body).toMatch(new RegExp(`^(Visit )?${at + 1}\n?$`))
    }
  })
}

example("greets by name", { "greet.ts": blockOf("docs/package.md", "// hello.ts") }, async ({ deploy }) => {
  await deploy("shoal deploy greet.ts", tiny)
  expect(await get("greet?name=Ada")).toBe("Hello, Ada!\n")
})

example(
  "passes the path and the call ID",
  { "call.ts": reference("handlers", "context.callId") },
  async ({ deploy }) => {
    await deploy("shoal deploy call.ts", tiny)
    const { body, headers } = await site.cluster.node("n1").call("/function/call/a")
    expect(JSON.parse(body)).toEqual({ path: "/a", callId: headers["x-call-id"] })
  }
)

example("serves an Effect HttpApi to its typed client", {
  "reminders.ts": guide("effect", "Functions.run"),
  "client.ts": `import { Effect } from "effect"
    import { Functions } from "shoal"
    import { Api } from "./reminders.ts"
    export default () => Effect.runPromise(Effect.scoped(Effect.gen(function*() {
      ${reference("effect", "Functions.client")}
      return Response.json(inbox)
    })))`
}, async ({ deploy }) => {
  await deploy("shoal deploy reminders.ts --kv DATA; shoal deploy client.ts", withEffect, withEffect)
  const init = { method: "POST", headers: { "content-type": "application/json" }, body: `{"user":"ada","text":"Tea"}` }
  await site.run("jobs", "retry", JSON.parse((await site.cluster.node("n1").call("/function/reminders", init)).body))
  await expect.poll(() => get("client")).toBe(`["Tea"]`)
})

example(
  "runs an Effect schedule",
  { "tick.ts": blockOf("docs/api/Functions.md", "Functions.run(") },
  async ({ deploy }) => {
    await deploy("shoal deploy tick.ts --schedule @yearly", withEffect)
    await site.run("schedules", "run", "tick")
    await site.expectLogged("tick", "): tick")
  }
)

/** Declines each payment, and logs it. */
const provider = `export default async (request) => {
  console.log("payment", request.headers.has("idempotency-key") || await request.text())
  return new Response(null, { status: 402 })
}`

example("starts a workflow in a transaction, and ends it on a declined payment", {
  "provider.js": provider,
  "paying/function.json": reference("workflows", `"store": "DB"`),
  "paying/place.js": reference("workflows", "export const place"),
  "paying/charge.ts": reference("workflows", "export const charge"),
  "paying/index.js": `import { WorkflowEntrypoint } from "shoal/workflows"
    import { charge } from "./charge.ts"
    import { place } from "./place.js"
    export class Order extends WorkflowEntrypoint {
      run({ payload }, step) { return charge(step, this.env.SHOAL_SERVER + "/function/provider", payload.id) }
    }
    export default async (request, env) => {
      if (request.method === "POST") await place(env, { id: "a" })
      return new Response((await (await env.ORDERS.get("a")).status()).error?.message)
    }`
}, async ({ deploy }) => {
  await deploy("shoal deploy provider.js; shoal deploy paying", tiny, withFlows)
  await post("paying", "")
  await expect.poll(() => get("paying")).toBe("declined")
})

example("ends an Effect workflow on a declined payment", {
  "bank.js": provider,
  "charge.ts": reference("workflows", "Activity.idempotencyKey"),
  "charging.ts": `import { Effect, Layer, Schema } from "effect"
    import { HttpRouter, HttpServerResponse } from "effect/http"
    import { Workflow } from "effect/workflow"
    import { Functions } from "shoal"
    import { charge } from "./charge.ts"
    const Pay = Workflow.make("Pay", { payload: {}, error: Schema.String, idempotencyKey: () => "a" })
    const route = HttpRouter.add("GET", "/", Effect.map(Effect.flip(Pay.execute({})), (error) => HttpServerResponse.text(error)))
    const pay = Pay.toLayer(() => charge(process.env.SHOAL_SERVER + "/function/bank"))
    export default Functions.run(Layer.merge(pay, route).pipe(Layer.provideMerge(Functions.layerWorkflows("FLOWS"))))`
}, async ({ deploy }) => {
  const expected = { runtime: "worker", maxKb: 2500 } as const
  await deploy("shoal deploy bank.js; shoal deploy charging.ts --kv FLOWS", tiny, expected)
  expect(await get("charging")).toBe("declined")
})

example("moves a message that keeps failing to its dead-letter queue", {
  "smtp.js": provider,
  "mail/function.json": reference("jobs", `"producers"`).replace(`"retryDelaySeconds": 60`, `"retryDelaySeconds": 0`),
  "mail/index.ts": reference("jobs", "MessageBatch")
}, async ({ deploy, write }) => {
  write({ "mail/index.ts": reference("jobs", "MessageBatch").replace("delaySeconds: 30", "delaySeconds: 0") })
  const mailUrl = "MAIL_URL=http://127.0.0.1:8080/function/smtp"
  await deploy(`shoal deploy smtp.js; shoal deploy mail --env ${mailUrl}`, tiny, withFlows)
  await post("mail", `"hello"`)
  await site.expectLogged("smtp", /payment ..hello/)
  await site.expectLogged("mail", "gave up on the message")
})

example("keeps notes in a SQL database", {
  "function.json": guide("sql", `{ "sql": ["DB"] }`),
  "migrations/0001_notes.sql": guide("sql", "CREATE TABLE notes"),
  "index.ts": guide("sql", "export default")
}, async ({ deploy }) => {
  await deploy("shoal deploy . --name sql-notes", tiny)
  expect(await post("sql-notes", "milk")).toBe(`{"id":1,"text":"milk"}`)
  expect(await get("sql-notes")).toBe(`[{"id":1,"text":"milk"}]`)
})

example("uploads only the key-value client of Shoal", {
  "package.json": `{ "devDependencies": { "shoal": "*" }, "scripts": { "start": "node server.js" } }`,
  "server.js": `const stats = require("shoal/kv").Kv.open("STATS")
    require("node:http").createServer(async (req, res) => res.end(await stats.update("a", () => "b"))).listen(process.env.PORT)`
}, async ({ deploy }) => {
  await deploy("shoal deploy . --name small --kv STATS", { runtime: "process", maxKb: 100 })
  expect(await get("small")).toBe("b")
})

it("passes the tests of the examples and of the project template", async () => {
  for (const name of ["donations", "sessions", "seats"]) {
    Fs.cpSync(Path.join(root, "examples", name), Path.join(project.folder, "tested", name), { recursive: true })
  }
  const script = `cd tested/sessions; echo '{"type":"module"}' >package.json
    npm install --prefer-offline --no-audit --ignore-scripts express@5.3.0 express-session@1.18.2
    cd ..; shoal init shop --template project; shoal types shop --check; node --test --test-reporter=tap`
  expect(await project.run("sh", ["-ec", script])).toContain("# pass 20")
})

example("serves an Effect RpcGroup", {
  "rpc.ts": blockOf("docs/api/Functions.md", "Functions.serve(")
}, async ({ deploy }) => {
  await deploy("shoal deploy rpc.ts", withEffect)
  const request = { _tag: "Request", id: "1", tag: "Count", payload: null, headers: [] }
  expect(await post("rpc", `${JSON.stringify(request)}\n`)).toContain(`{"_tag":"Success","value":3}`)
})

example("opens a binding through an import", {
  "imported.js": `${reference("kv", "shoal/kv")}export default async () => Response.json(await sessions.increment("n"))`
}, async ({ deploy }) => {
  await deploy("shoal deploy imported.js --kv SESSIONS", { runtime: "worker", maxKb: 50 })
  expect(await get("imported")).toBe("1")
})

example("follows a feed over a WebSocket", {
  "function.json": read("examples/chat/function.json"),
  "feed.js": read("examples/chat/feed.js"),
  "index.js": reference("kv", "WebSocketServer"),
  "package.json": JSON.stringify({ type: "module", dependencies: { ws: "8.23.4" } })
}, async ({ deploy }) => {
  const app: Expected = { runtime: "process", maxKb: 400 }
  await deploy("npm install --prefer-offline --no-audit --ignore-scripts; shoal deploy . --name=socket", app)
  const connect = async (node: string, seen: number) => {
    const socket = new WebSocket(`${site.cluster.node(node).http}/function/socket?seen=${seen}`)
    const texts: Array<string> = []
    socket.onmessage = ({ data }) => texts.push(JSON.parse(data).text)
    await once(socket, "open")
    return { socket, texts, closed: once(socket, "close") }
  }
  const first = await connect("n1", 0)
  for (const text of ["one", "two"]) {
    first.socket.send(text)
    await expect.poll(() => first.texts.at(-1)).toBe(text)
  }
  const second = await connect("n3", 1)
  await expect.poll(() => second.texts).toEqual(["two"])

  await deploy("shoal deploy . --name=socket --env=VERSION=2", app)
  for (const { closed } of [first, second]) expect(await closed).toMatchObject([{ code: 1012 }])
})

example("queries PostgreSQL", { "clock.js": reference("sql", "pg.Pool") }, async ({ deploy }) => {
  const postgres = new LocalPostgres()
  onTestFinished(() => postgres.remove())
  await postgres.start()
  await site.attempt(["secret", "set", "DATABASE_URL"], { input: postgres.url })

  await deploy("shoal deploy clock.js --secret DATABASE_URL", { runtime: "worker", maxKb: 350 })
  expect(JSON.parse(await get("clock"))).toEqual([{ now: expect.any(String) }])
})

example("enqueues a job", {
  "checkout.js": guide("jobs", "context.enqueue"),
  "mailer.js": `export default async (request) => new Response(console.log("mailed " + (await request.json()).to))`
}, async ({ deploy }) => {
  await deploy("shoal deploy mailer.js; shoal deploy checkout.js", tiny, tiny)
  expect(JSON.parse(await post("checkout", `{"id":"1","email":"ada"}`))).toEqual({ callId: expect.any(String) })
  await expect.poll(output).toContain("mailed ada")
})

example("runs a scheduled report", { "report.js": guide("jobs", "// report.js") }, async ({ deploy }) => {
  await deploy(guide("jobs", "shoal deploy report.js").split("\n")[0] ?? "", tiny)
  await site.run("schedules", "run", "report")
  await expect.poll(output).toMatch(/sending the report for \d{4}-/)
})

const handlers = (names: ReadonlyArray<string>): Files =>
  Object.fromEntries(names.map((name) => [`${name}.js`, reference("routes", `// ${name}.js`)]))

example("stores a to-do, and then adds static files and a scheduled cleanup", {
  "function.json": guide("writing", "/todos/:id"),
  "todos.js": guide("writing", "// api/todos.js"),
  ...handlers(["cleanup"])
}, async ({ deploy, write }) => {
  await deploy(guide("writing", "Buy milk").replace("deploy api", "deploy . --name api"), routed)
  expect(await get("api/todos/1")).toBe("Buy milk")

  const config = { ...parse(guide("writing", "/todos/:id")), ...JSON.parse(reference("routes", `"static"`)) }
  config.routes.push(JSON.parse(reference("routes", `"schedule"`)))
  write({ "function.json": JSON.stringify(config), "public/index.html": "To-dos" })
  await deploy("shoal deploy . --name api", { ...routed, runtime: "process" })
  expect(await get("api/")).toBe("To-dos")
  expect(await get("api/todos")).toBe(`[{"name":"1"}]`)
  await site.run("schedules", "run", "api")
  await expect.poll(() => get("api/todos")).toBe("[]")
})

const types = ["node", "vercel", "lambda", "netlify"]

example("passes a path parameter to each type of handler", {
  "function.json": reference("routes", "/node/:name"),
  ...handlers(types)
}, async ({ deploy }) => {
  await deploy("shoal deploy . --name types", routed)
  for (const type of types) expect(await get(`types/${type}/Ada`), type).toBe("Hello, Ada")
})

example("deploys to each runtime", {
  "hello.js": `export default () => new Response("Hello")`,
  "shop/package.json": reference("runtimes", `"scripts"`),
  "shop/server.js": reference("runtimes", "// server.js"),
  "site/index.html": "Hello"
}, async ({ deploy }) => {
  await deploy(reference("runtimes", "--runtime process"), tiny, tinyApp, { runtime: "static", maxKb: 5 }, tinyApp)
  for (const name of ["hello", "shop", "site"]) expect(await get(`${name}/`), name).toBe("Hello")
})

example("keeps the state of grouped functions apart", {
  "function.json": reference("groups", `"group"`),
  "index.js": reference("groups", "let calls")
}, async ({ deploy }) => {
  await deploy("shoal deploy . --name cart; shoal deploy . --name stock", tiny, tiny)
  expect(await site.run("functions", "cart")).toContain("shop")
  expect(await get("cart")).toBe(`{"calls":1}`)
  expect(await get("cart")).toBe(`{"calls":2}`)
  expect(await get("stock")).toBe(`{"calls":1}`)
})

example("counts each signed donation once", {
  "function.json": read("examples/donations/function.json"),
  "index.js": read("examples/donations/index.js")
}, async ({ deploy }) => {
  await site.attempt(["secret", "set", "WEBHOOK_SECRET"], { input: "right-secret" })
  await deploy("shoal deploy . --domain=donations.site.test", { runtime: "worker", maxKb: 10 })
  const url = `${site.cluster.node("n1").http}/function/donations`
  const send = async (secret: string) => {
    const body = `{"id":"d1","name":"Ada","cents":500}`
    const headers = { "x-signature": createHmac("sha256", secret).update(body).digest("hex") }
    return (await (await fetch(url, { method: "POST", headers, body })).text()).trim()
  }
  expect(await Promise.all(["wrong", "right-secret", "right-secret"].map(send))).toEqual([
    "Invalid signature",
    "Accepted",
    "Accepted"
  ])
  expect((await fetch(url, { method: "POST", headers: { "x-shoal-attempt": "1" }, body: "{}" })).status).toBe(401)
  const mistakes = [{ cents: "500" }, { cents: -1 }, { id: {} }, { id: 2 ** 53 }, { id: "d".repeat(600) }, { name: {} }]
  for (const body of ["nope", ...mistakes.map((each) => JSON.stringify({ id: "d3", cents: 500, ...each }))]) {
    const headers = { "x-signature": createHmac("sha256", "right-secret").update(body).digest("hex") }
    expect((await fetch(url, { method: "POST", headers, body })).status).toBe(422)
  }
  const unsigned = { method: "POST", body: `{"id":"d2","cents":1}` }
  const job = await fetch(url.replace("/function/", "/async-function/"), unsigned)
  expect(job.status).toBe(403)
  await expect.poll(async () => (await site.run("logs", "donations")).match(/recorded donation d1/g)?.length).toBe(2)
  await site.run("schedules", "run", "donations")
  await site.expectEverywhere("donations", "/", `{"count":1,"cents":500}`)
})
