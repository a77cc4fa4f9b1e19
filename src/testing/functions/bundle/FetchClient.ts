/** Runs Node's own `fetch` over connections in memory, so that a bundled function's requests are checked, redirected and
 * decoded as they are on a node. */
import process from "node:process"
import * as FetchedResponse from "../../../runtime/executor/guest/FetchedResponse.ts"
import type { Timeline } from "../Timeline.ts"
import * as MemoryConnection from "./MemoryConnection.ts"

type Dispatcher = NonNullable<RequestInit["dispatcher"]>
type DispatcherClass = new(options: object) => Dispatcher
type Connect = (target: { protocol: string; host: string }, done: (error: null, socket: unknown) => void) => void

// These are read before a test can replace them. Using a Fetch class creates the global dispatcher, which is the only way
// to reach its class.
const nodeFetch = globalThis.fetch
new Headers().delete("a")
const classOf = (version: number): DispatcherClass =>
  Object(Reflect.get(globalThis, Symbol.for(`undici.globalDispatcher.${version}`))).constructor
const LegacyAgent = classOf(1)
const Agent = classOf(2)

/** False if `fetch` or its dispatcher was replaced even earlier, as by a test's setup file. Node.js offers no other way
 * to reach its own, and a replacement may answer a request itself or send it to the network. */
export const isAvailable: boolean = String(nodeFetch).includes("internal/deps/undici") &&
  [LegacyAgent, Agent].every(({ name }) => /^(?:(?:EnvHttpProxy)?Agent|Dispatcher1Wrapper|Object)$/.test(name))

const makeAgent = (connect: Connect): Dispatcher => {
  // Its timeouts would run on the real clock. `noProxy` is for the class that `--use-env-proxy` installs.
  const options = { connect, bodyTimeout: 0, headersTimeout: 0, noProxy: "*", pipelining: 0 }
  if (Number.parseInt(process.versions["undici"] ?? "") >= 8) return new Agent(options)
  if (LegacyAgent.name !== "Dispatcher1Wrapper") return new LegacyAgent(options)

  // Importing Undici 8 into an older Node.js replaces its dispatcher with an adapter. That Node.js appends the body's
  // length to a declared one, and only its own dispatcher knows to read the first.
  const adapter = new LegacyAgent(new Agent(options))
  const dispatch = adapter.dispatch.bind(adapter)
  adapter.dispatch = (request, handler) => {
    const headers = Object.entries<string>(Object(request.headers))
      .map(([name, value]) => [name, name.toLowerCase() === "content-length" ? value.split(",")[0] : value])
    return dispatch({ ...request, headers: Object.fromEntries(headers) }, handler)
  }
  return adapter
}

export const make = (send: MemoryConnection.Send, timeline: Timeline): typeof fetch => async (input, init) => {
  let failure: { readonly error: unknown } | undefined
  // Time must not move until Node's HTTP parser has loaded and reads the socket. A request that then hangs can time out.
  const release = timeline.hold("transfers")
  const dispatcher = makeAgent(({ host, protocol }, done) => {
    const socket = MemoryConnection.open({
      origin: `${protocol}//${host}`,
      send,
      isBare: true,
      onError: (error) => failure = { error }
    })
    socket.on("newListener", (event) => event === "readable" && release())
    queueMicrotask(() => done(null, socket))
  })
  const options: RequestInit = new Proxy(
    {},
    { get: (_, name) => name === "dispatcher" ? dispatcher : Reflect.get(Object(init), name) }
  )

  try {
    return FetchedResponse.patch(await nodeFetch(input, options))
  } catch (error) {
    // A mock's error says more than "fetch failed".
    throw failure === undefined ? error : failure.error
  } finally {
    release()
  }
}
