/** Sends every route of every listener a request from every kind of caller. The gateway, its sockets and the admin API's
 * permissions are real. The admin handlers, the job store and the instances are not, so a request changes nothing. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { hash } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Https from "node:https"
import * as Net from "node:net"
import { read, root } from "../../../src/build/docs/Repository.ts"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import * as JobLink from "../../../src/contract/protocol/JobLink.ts"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import * as AesGcm from "../../../src/os/AesGcm.ts"
import { PageGroup } from "../../../src/platform/api/AdminApi.ts"
import * as AdminError from "../../../src/platform/api/AdminError.ts"
import * as AdminRouter from "../../../src/platform/api/AdminRouter.ts"
import { KeyChain } from "../../../src/platform/secrets/KeyChain.ts"
import * as TokenText from "../../../src/platform/tokens/TokenText.ts"
import * as DashboardAccess from "../../../src/runtime/gateway/admin/DashboardAccess.ts"
import * as Gateway from "../../../src/runtime/gateway/Gateway.ts"
import * as Listeners from "../../../src/runtime/gateway/http/Listeners.ts"
import * as RouteScopes from "../../platform/api/RouteScopes.ts"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

// Callers

const grants = {
  admin: { scope: "admin" },
  deploy: { scope: "deploy" },
  "deploy shop": { scope: "deploy", functions: ["shop"], secrets: ["SHOP_KEY"] },
  "deploy bank": { scope: "deploy", functions: ["bank"], secrets: ["BANK_KEY"] },
  read: { scope: "read" },
  expired: { scope: "admin", expiresAt: 1 },
  revoked: { scope: "admin" }
} as const satisfies Record<string, Omit<Grant, "id" | "name">>

const fullTokens = { cluster: "c".repeat(43), local: "l".repeat(43), dashboard: "" }
fullTokens.dashboard = DashboardAccess.derive("seed", fullTokens.cluster)
const accessToken = (name: string): string => `shoal_${name.replace(" ", "-").padEnd(43, "0")}`

/** `shop` is the function that the routes name, and `bank` is another. Each instance sends its key-value token. */
const instances = ["shop", "bank", "preview"] as const
const full = ["cluster", "local", "dashboard"] as const
const callers = [
  "stranger",
  "forged",
  ...instances,
  ...full,
  ...Object.keys(grants) as Array<keyof typeof grants>
] as const
type Caller = typeof callers[number]

const admins: ReadonlyArray<Caller> = [...full, "admin"]
const deployers: ReadonlyArray<Caller> = [...admins, "deploy", "deploy shop"]
const readers: ReadonlyArray<Caller> = [...admins, "deploy", "read"]

// Listeners

/** `local` and `preview` are the two values of `SHOAL_SERVER`. Only instances know them. */
const listeners = ["http", "local", "preview", "public", "public TLS", "admin domain", "key-value"] as const
type Listener = typeof listeners[number]

const internal: ReadonlyArray<Listener> = ["http", "local", "preview"]
const operator: ReadonlyArray<Listener> = [...internal, "admin domain"]
const internet: ReadonlyArray<Listener> = ["public", "public TLS", "admin domain"]

/** The callers who can send a request to a listener. */
const callersAt = (listener: Listener): ReadonlyArray<Caller> => {
  if (listener === "local") return ["shop", "bank"]
  return listener === "preview" ? ["preview"] : callers
}

// Decisions. Every other combination of route, listener and caller must be refused.

interface Route {
  readonly request: string
  readonly host?: string
  readonly body?: string
  readonly allowed: Partial<Record<Listener, ReadonlyArray<Caller>>>
}

const on = (where: ReadonlyArray<Listener>, who: ReadonlyArray<Caller>): Route["allowed"] =>
  Object.fromEntries(where.map((listener) => [listener, who]))

const shop = { ...Fakes.manifestOf("shop"), options: { kv: { DB: true } } } satisfies Link.Version
/** A preview reaches only its own functions. */
const production: ReadonlyArray<Listener> = ["http", "local"]
const restricted = { local: instances, http: deployers }
const events = { local: ["shop"], http: full } as const

const ownRoutes: ReadonlyArray<Route> = [
  { request: "GET /function/shop", allowed: on(production, callers) },
  { request: "GET /function/cart", allowed: { preview: ["preview"] } },
  { request: "POST /async-function/cart", allowed: { preview: ["preview"] } },
  { request: "GET /function/shop:live", allowed: on(production, callers) },
  { request: "GET /", host: "shop.test", allowed: { ...on([...production, "public TLS"], callers), public: callers } },
  { request: `GET /function/shop@${shop.version}`, allowed: restricted },
  { request: `GET /function/shop:@${shop.version}`, allowed: restricted },
  { request: "POST /async-function/shop", allowed: restricted },
  { request: "POST /async-function/shop/.shoal/jobs/place", allowed: restricted },
  { request: `POST /async-function/shop@${shop.version}`, allowed: restricted },
  { request: "DELETE /async-function/shop/key-0123", allowed: restricted },
  { request: "POST /async-function/shop/.shoal/jobs/.workflow", allowed: events },
  { request: "POST /async-function/shop:live/x/../.shoal/jobs/%2Eworkflow", allowed: events },
  { request: "POST /async-function/shop/function/shop/.shoal/jobs/.workflow", allowed: events },
  { request: "GET /healthz", allowed: on(operator, callers) },
  { request: "GET /readyz", allowed: on(operator, callers) },
  { request: "GET /ui", allowed: on(operator, callers) },
  { request: "GET /ui/", allowed: on(operator, callers) },
  { request: "GET /metrics", allowed: on(internal, callers) },
  { request: "OPTIONS *", allowed: on(internal, callers) },
  { request: "GET /.well-known/acme-challenge/token", allowed: on(internet, callers) },
  { request: "GET /.well-known/shoal-check", host: "shop.test", allowed: on([...production, ...internet], callers) },
  { request: "GET /system/metrics", allowed: on(["http", "admin domain"], readers) },
  { request: "POST /system/token", allowed: on(operator, [...readers, "deploy shop", "deploy bank"]) },
  { request: "POST /system/call", body: `{"path":"/function/shop"}`, allowed: on(operator, deployers) },
  { request: "GET /DB/key", allowed: { "key-value": instances } }
]

const adminRoutes = RouteScopes.routes.map(({ limited, method, pathTo, scope }): Route => {
  const unlimited = { read: readers, deploy: [...admins, "deploy"], admin: admins } as const
  const withLimits = { always: ["deploy shop", "deploy bank"], own: ["deploy shop"], never: [] } as const
  return {
    request: `${method} ${pathTo({ function: "shop", secret: "SHOP_KEY" })}`,
    allowed: on(operator, [...unlimited[scope], ...withLimits[limited]])
  }
})

// The node

const loopback = { host: "127.0.0.1", port: 0 }
const preview = { name: "app", preview: "pr-1" }
const manifests: Record<typeof instances[number], Link.Version> = {
  shop,
  bank: { ...Fakes.manifestOf("bank"), options: { kv: { DB: true } } },
  preview: { ...Fakes.manifestOf("cart--pr-1--app"), options: { kv: { DB: true }, project: preview } }
}

const { chain: ca, key } = TestCertificates.create(["admin.test", "shop.test"])
const [keyId, sealingKey] = ["0".repeat(16), new Uint8Array(32)]
const keyChain = new KeyChain(AesGcm)
keyChain.addKey(keyId, sealingKey)

const values: ReadonlyArray<Link.Value> = [
  { kind: "domain", name: "shop", value: { domain: "shop.test", function: "shop" } },
  { kind: "order", name: "shop", value: { token: "token", response: "proof" } },
  ...["admin.test", "shop.test"].map((host) => ({
    kind: "certificate",
    name: host,
    value: { host, chain: ca, key: keyChain.seal({ key: keyId, text: key }) }
  })),
  ...Object.entries(grants).map(([name, grant]) => {
    const digest = hash("sha256", accessToken(name))
    const value = { hash: digest, grant: { id: name, name, ...grant }, ...name === "revoked" && { revokedAt: 1 } }
    return { kind: "token", name: TokenText.recordNameOf(digest), value }
  })
]

const start = async () => {
  const cluster = new Fakes.FakeCluster()
  cluster.functions = Object.values(manifests).map(Fakes.functionOf)
  const control = new Fakes.FakeControl(cluster, { id: "n1", bootId: 1, status: "alive", data: undefined })
  const jobs: Array<JobLink.Offer> = []
  const unserved = AdminError.of("not-a-node", "allowed")
  const { handle } = Effect.runSync(AdminRouter.make<never>({}, { unserved }))
  control.link.handle({
    admin: (request, reply) => {
      const { status } = Effect.runSync(handle(request))
      reply.end({ status: status === 403 ? 403 : 200, contentType: "text/plain", body: new Uint8Array() })
    },
    offerJob: (job, reply) => {
      jobs.push(job)
      reply.end({})
    },
    cancelJob: (_, reply) => reply.end({ state: null })
  })

  const executor = new Fakes.FakeExecutor("n1", (head, stream) => Fakes.reply(stream, JSON.stringify(head)))
  const opened: Array<Listeners.Listener> = []
  const gateway = await Gateway.makeGateway({
    http: loopback,
    data: loopback,
    public: { public: loopback, publicTls: loopback, adminDomain: "admin.test" },
    self: { id: "n1", bootId: 1, label: "test" },
    executor,
    link: control.gateway,
    log: () => {},
    sealingKeys: { onSealingKey: (add) => add(keyId, sealingKey) },
    keyTokens: () => [fullTokens.cluster],
    clients: { localToken: { file: "/admin-token", token: fullTokens.local }, pageToken: "seed" },
    listen: async (...request) => {
      const listener = await Listeners.listen(...request)
      opened.push(listener)
      return listener
    }
  })
  const sync = (isMixed = false) => {
    control.link.notify("view", { epoch: 1, members: [] })
    control.link.notify("catalog", { functions: cluster.functions, removed: [], whole: true, values, isMixed })
    return control.link.ask("sync", undefined)
  }
  await sync()

  for (const { name } of Object.values(manifests)) await Nodes.call(gateway.addresses.http, `/function/${name}`)
  const envOf = (name: typeof instances[number]) =>
    executor.started.find(({ version }) => version === manifests[name].version)?.env ?? {}
  const portIn = (url = ""): number => Number(new URL(url).port)
  const ports: Record<Listener, number | undefined> = {
    http: gateway.addresses.http.port,
    local: portIn(envOf("shop")["SHOAL_SERVER"]),
    preview: portIn(envOf("preview")["SHOAL_SERVER"]),
    public: gateway.publicListeners().public?.port,
    "public TLS": gateway.publicListeners().publicTls?.port,
    "admin domain": gateway.publicListeners().publicTls?.port,
    "key-value": portIn(envOf("shop")["SHOAL_KV_URL"])
  }
  return { envOf, gateway, jobs, opened, ports, sync }
}

let node: Awaited<ReturnType<typeof start>>
const agents = { plain: new Http.Agent({ keepAlive: true }), tls: new Https.Agent({ keepAlive: true, ca }) }
beforeAll(async () => void (node = await start()))
afterAll(() => {
  for (const agent of Object.values(agents)) agent.destroy()
  return node.gateway.close()
})

const headersOf = (caller: Caller): Record<string, string> => {
  if (caller === "stranger") return {}
  if (caller === "forged") return { authorization: `Bearer ${"f".repeat(43)}`, "x-shoal-attempt": "1" }
  if (caller === "shop" || caller === "bank" || caller === "preview") {
    const token = node.envOf(caller)["SHOAL_KV_TOKEN"] ?? ""
    return { authorization: `Bearer ${token}`, "x-shoal-token": token }
  }
  const known: Readonly<Record<string, string>> = fullTokens
  return { authorization: `Bearer ${known[caller] ?? accessToken(caller)}` }
}

const send = async (listener: Listener, route: Omit<Route, "allowed">, given: Record<string, string>) => {
  const [method, path] = route.request.split(" ")
  const hosts: Partial<Record<Listener, string>> = { "admin domain": "admin.test", "public TLS": "other.test" }
  const host = (listener === "admin domain" ? undefined : route.host) ?? hosts[listener] ?? "127.0.0.1"
  const headers = { host, "content-length": route.body?.length ?? 0, ...given }
  const options = { host: "127.0.0.1", port: node.ports[listener], method, path, headers }
  const request = listener in hosts
    ? Https.request({ ...options, servername: "admin.test", checkServerIdentity: () => undefined, agent: agents.tls })
    : Http.request({ ...options, agent: agents.plain })
  const [response] = await once(request.end(route.body), "response")
  return Nodes.read(response)
}

/** A failure of any other kind must not pass for a refusal. */
const isAllowed = async (listener: Listener, route: Route, caller: Caller): Promise<boolean> => {
  const { status, text } = await send(listener, route, headersOf(caller))
  // An instance's token admits it to the store's own routes, where none of the others exists.
  if (listener === "key-value" && status !== 401) return route.allowed["key-value"] !== undefined
  expect([200, 202, 301, 308, 401, 403, 404], `${listener}, ${caller}: ${text}`).toContain(status)
  return status < 400
}

describe("Access", () => {
  it.for([...ownRoutes, ...adminRoutes])("$request", async (route) => {
    for (const listener of listeners) {
      if (listener === "admin domain" && route.host !== undefined) continue
      const verdicts = await Promise.all(callersAt(listener).map((caller) => isAllowed(listener, route, caller)))
      const served = callersAt(listener).filter((_, at) => verdicts[at])

      const expected = callersAt(listener).filter((caller) => route.allowed[listener]?.includes(caller))
      expect(served, listener).toEqual(expected)
    }
  })

  it("has decided on every listener", () => {
    // The data listener speaks the peers' protocol, and takes only the cluster key.
    const decided = new Set([...Object.values(node.ports), node.gateway.addresses.data.port])
    expect(node.opened.filter(({ port }) => !decided.has(port))).toEqual([])
  })

  it("has decided on every path that a router names", () => {
    const routers = Fs.globSync(
      "src/runtime/gateway/{Router.ts,public/PublicRouter.ts,ingress/RouteTable.ts,admin/*.ts}",
      {
        cwd: root
      }
    )
    const files = [...routers, "src/contract/protocol/Target.ts", "src/node/agent/AgentServer.ts"]
    const named = files.flatMap((file) => read(file).match(/(?<=["`])\/[a-z.][\w./-]*(?=")/g) ?? [])
    const paths = [...ownRoutes, ...adminRoutes].map(({ request }) => request.split(" ")[1] ?? "")
    const isDecided = (path: string): boolean =>
      paths.some((each) => each === path || (path.endsWith("/") && each.startsWith(path)))

    const ofGateway = Object.values(PageGroup.endpoints).map(({ path }) => path)
    expect(named).toContain("/healthz")
    expect([...named, ...ofGateway].filter((path) => !isDecided(path))).toEqual([])
  })
})

describe("A token that admits a call", () => {
  const version = { request: `GET /function/shop@${shop.version}` }
  const lastJob = (): string => JSON.stringify(JobLink.decodeRequest(node.jobs.at(-1)?.request ?? ""))

  it("reaches neither the function nor the job store", async () => {
    for (const headers of [headersOf("local"), { "x-shoal-token": fullTokens.local }]) {
      const { status, text } = await send("http", version, headers)
      expect([status, text.includes(fullTokens.local)]).toEqual([200, false])
      expect((await send("http", { request: "POST /async-function/shop" }, headers)).status).toBe(202)
      expect(lastJob()).not.toContain(fullTokens.local)
    }
  })

  it("leaves the function its own Authorization header", async () => {
    const { text } = await send("http", version, { "x-shoal-token": fullTokens.local, authorization: "Bearer own" })
    expect(text).toContain("Bearer own")
  })
})

describe("The local listener", () => {
  it("hides its address from the functions that it calls", async () => {
    const host = `127.0.0.1:${node.ports.local}`
    const { text } = await send("local", { request: "GET /function/shop", host }, {})
    expect(JSON.parse(text).origin).toBe(`http://127.0.0.1:${node.ports.http}`)
    expect(text).not.toContain(host)
  })
})

describe("A socket that was taken over in an upgrade", () => {
  it("accepts the jobs of this machine only while instances of 0.11.0 may be using it", async () => {
    const { fd } = Reflect.get(Net, "_createServerHandle")("127.0.0.1", 0, 4)
    await using other = await start().then((each) => ({ ...each, [Symbol.asyncDispose]: () => each.gateway.close() }))
    const shared = await other.gateway.takeAddress(fd)
    const statusAt = async (address: Listeners.Address) =>
      (await Nodes.call(address, "/async-function/shop/.shoal/jobs/.workflow", { method: "POST" })).status

    await other.sync(true)
    expect([await statusAt(shared), await statusAt(other.gateway.addresses.http)]).toEqual([202, 403])
    await other.sync(false)
    expect(await statusAt(shared)).toBe(403)
  })
})
