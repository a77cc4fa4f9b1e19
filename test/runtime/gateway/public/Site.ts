/** Runs a gateway with public listeners and fake backends, and provides one client interface for all protocols. */
import { once } from "node:events"
import * as Http from "node:http"
import * as Http2 from "node:http2"
import * as Https from "node:https"
import type { Readable, Writable } from "node:stream"
import * as Tls from "node:tls"
import type * as Link from "../../../../src/contract/protocol/Link.ts"
import * as AesGcm from "../../../../src/os/AesGcm.ts"
import { KeyChain } from "../../../../src/platform/secrets/KeyChain.ts"
import * as Gateway from "../../../../src/runtime/gateway/Gateway.ts"
import * as TestCertificates from "../../../platform/certificates/TestCertificates.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

export type Protocol = "http" | "https" | "h2"

export const adminToken = "t".repeat(32)

/** `plain.test` has a domain but no certificate, and `spare.test` has a certificate but no domain. */
const certified = ["shop.test", "files.test", "admin.test", "spare.test"]
const { chain: cert, key } = TestCertificates.create(certified)
const [keyId, sealingKey] = ["0".repeat(16), new Uint8Array(32)]
const chain = new KeyChain(AesGcm)
chain.addKey(keyId, sealingKey)

const values: ReadonlyArray<Link.Value> = [
  ...Object.entries({ "shop.test": "shop", "plain.test": "shop", "files.test": "files" })
    .map(([domain, name]) => ({ kind: "domain", name: domain, value: { domain, function: name } })),
  ...certified.map((host) => ({
    kind: "certificate",
    name: host,
    value: { host, chain: cert, key: chain.seal({ key: keyId, text: key }) }
  })),
  { kind: "order", name: "shop.test", value: { token: "token", response: "token.proof" } }
]

export interface Asking {
  readonly host?: string
  readonly method?: string
  readonly headers?: Http.OutgoingHttpHeaders
  /** Writes the request body. */
  readonly send?: (body: Writable) => void
}

export interface Opened {
  readonly status: number
  readonly headers: Http.IncomingHttpHeaders
  readonly body: Readable
}

export const start = async (
  handler: Fakes.Handler,
  options: Pick<Gateway.Options, "clients" | "tuning"> & { readonly isReady?: boolean } = {}
) => {
  const cluster = new Fakes.FakeCluster()
  const files = { ...Fakes.manifestOf("files"), options: { static: {} } }
  cluster.functions = [Fakes.manifestOf("shop"), Fakes.manifestOf("hidden"), files].map(Fakes.functionOf)
  const control = new Fakes.FakeControl(cluster, { id: "n1", bootId: 1, status: "alive", data: undefined })
  const loopback = { host: "127.0.0.1", port: 0 }
  const gateway = await Gateway.makeGateway({
    http: loopback,
    data: loopback,
    public: { public: loopback, publicTls: loopback, adminDomain: "admin.test" },
    self: { id: "n1", bootId: 1, label: "test" },
    executor: new Fakes.FakeExecutor("n1", handler),
    link: control.gateway,
    log: () => {},
    sealingKeys: { onSealingKey: (add) => add(keyId, sealingKey) },
    clients: { localToken: { file: "/admin-token", token: adminToken }, ...options.clients },
    tuning: options.tuning ?? {}
  })
  const sync = () => {
    control.link.notify("catalog", { functions: cluster.functions, removed: [], whole: true, values })
    control.push()
  }
  if (options.isReady !== false) sync()
  const [port, tlsPort] = [gateway.publicListeners().public?.port ?? 0, gateway.publicListeners().publicTls?.port ?? 0]
  const agents = { http: new Http.Agent({ keepAlive: true }), https: new Https.Agent({ keepAlive: true, ca: cert }) }
  const connect = (servername: string, ALPNProtocols = ["h2", "http/1.1"]): Tls.TLSSocket =>
    Tls.connect({ host: "127.0.0.1", port: tlsPort, servername, ca: cert, ALPNProtocols })
  const connectHttp2 = (): Http2.ClientHttp2Session =>
    Http2.connect("https://shop.test", { createConnection: () => connect("shop.test") }).on("error", () => {})
  let session: Http2.ClientHttp2Session | undefined

  const open = async (protocol: Protocol, path: string, asking: Asking = {}): Promise<Opened> => {
    const { headers, host = protocol === "http" ? "plain.test" : "shop.test", send } = asking
    const { method = send === undefined ? "GET" : "POST" } = asking
    if (protocol === "h2") {
      session ??= connectHttp2()
      const stream = session.request({ ":path": path, ":method": method, ":authority": host, ...headers })
      send?.(stream)
      const [fields] = await once(stream, "response")
      return { status: fields[":status"], headers: fields, body: stream }
    }
    const target = { host: "127.0.0.1", path, method, headers: { host, ...headers }, agent: agents[protocol] }
    const request = protocol === "http"
      ? Http.request({ ...target, port })
      : Https.request({ ...target, port: tlsPort })
    if (send === undefined) request.end()
    else send(request)
    const [response] = await once(request, "response")
    return { status: response.statusCode, headers: response.headers, body: response }
  }

  const call = async (...request: Parameters<typeof open>) => {
    const { body, headers, status } = await open(...request)
    const bytes = Buffer.concat(await body.toArray())
    return { status, headers, bytes, text: bytes.toString() }
  }

  return {
    gateway,
    control,
    port,
    tlsPort,
    cert,
    sync,
    connect,
    connectHttp2,
    open,
    call,
    metrics: async () => (await Nodes.call(gateway.addresses.http, "/metrics")).text,
    [Symbol.asyncDispose]: async () => {
      session?.destroy()
      for (const agent of Object.values(agents)) agent.destroy()
      await gateway.close()
    }
  }
}
