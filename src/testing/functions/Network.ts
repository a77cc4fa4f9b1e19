/** Decides where the requests of a test and its functions go: to its gateway, its mock or a real server. */
import * as FetchedResponse from "../../runtime/executor/guest/FetchedResponse.ts"
import * as FetchClient from "./bundle/FetchClient.ts"
import * as UncheckedFetch from "./bundle/UncheckedFetch.ts"
import * as Globals from "./Globals.ts"
import { type MemoryGateway, server, type Wait } from "./MemoryGateway.ts"
import type { Options } from "./Records.ts"
import type { Timeline } from "./Timeline.ts"

export interface Client {
  readonly fetch: typeof fetch
  /** Sends one request, without following a redirect or decoding the response. */
  readonly send: typeof fetch
}

const maxRefusals = 10
const remoteWebUrl = /\bhttps?:\/\/(?!(?:[^\s/@]*@)?(?:localhost|127(?:\.\d+){3}|\[::1\])(?![\w.@-]))[^\s,"']*/gi

/** Like a real `fetch`, this fails as soon as the request is aborted. A `Request` follows a signal only until it is
 * collected, so this listens to the caller's own. */
const callMock = async (
  mock: NonNullable<Options["fetch"]>,
  ...[input, init]: Parameters<typeof fetch>
): Promise<Response> => {
  const request = new Request(input, init)
  const signal = init?.signal ?? (input instanceof Request ? input : request).signal
  signal.throwIfAborted()

  const { promise, reject } = Promise.withResolvers<never>()
  const abort = (): void => reject(request.signal.reason ?? signal.reason)
  signal.addEventListener("abort", abort)
  return Promise.race([mock(request), promise]).finally(() => signal.removeEventListener("abort", abort))
}

/** Drops the encoding of a response that a real `fetch` has already decoded. */
const asSent = (response: Response): Response => {
  if (response.type === "default" || !FetchedResponse.isDecoded(response.headers)) return response
  const plain = new Response(response.body, response)
  plain.headers.delete("content-encoding")
  plain.headers.delete("content-length")
  return plain
}

/** Node.js sends this header only to loopback and HTTPS addresses. On a node, the server's address is one of those. */
const withFetchMode = (request: Request): Request => {
  const { headers, url } = request
  if (url.startsWith(`${server}/`) && !headers.has("sec-fetch-mode")) headers.set("sec-fetch-mode", "cors")
  return request
}

export class Network {
  isClosed = false
  /** Describes the requests that were stopped. A function may catch their errors, so the test must report them. */
  readonly refusals: Set<string> = new Set()
  readonly #gateway: MemoryGateway
  readonly #timeline: Timeline
  readonly #options: Options

  constructor(gateway: MemoryGateway, timeline: Timeline, options: Options) {
    this.#gateway = gateway
    this.#timeline = timeline
    this.#options = options
  }

  connect(caller: "function" | "test", wait: Wait): Client {
    const send: typeof fetch = async (input, init) => {
      const url = String(input instanceof Request ? input.url : input)
      if (!this.#gateway.serves(url)) return this.#sendOutside(url, input, init)
      if (this.isClosed) throw new TypeError("the functions have been closed")
      return this.#gateway.serve(new Request(input, init), wait)
    }
    if (this.#options.bundle !== true) return { send, fetch: send }
    if (caller === "test" || !FetchClient.isAvailable) return { send, fetch: UncheckedFetch.make(send) }
    return { send, fetch: FetchClient.make((request) => send(withFetchMode(request)), this.#timeline) }
  }

  /** Returns an error unless the test names the host in a variable, as it does for its own database. The URL of a
   * remote API or a webhook does not count, because the test expects its mock to answer there. */
  readonly checkSocket: Globals.Ambient["checkSocket"] = ({ host, port }) => {
    const values = Object.values(this.#options.env ?? {}).map((value) => value.replace(remoteWebUrl, ""))
    const named = values.flatMap((value) => value.toLowerCase().split(host.includes(":") ? /[^\w:]+/ : /[^\w.-]+/))
    if (named.includes(host.toLowerCase())) return undefined
    return this.#refuse(
      `a connection to ${host}:${port}`,
      `To allow it, name that host in a value of the option "env", outside an HTTP URL. ` +
        `The option "fetch" answers only the global \`fetch\`, node:http and node:https`
    )
  }

  readonly #fetchReal: typeof fetch = (input, init) =>
    Globals.run(undefined, async () => fetch(input, init)).finally(this.#timeline.hold("transfers"))

  async #sendOutside(url: string, ...values: Parameters<typeof fetch>): Promise<Response> {
    const { bundle, fetch: mock } = this.#options
    // A mock runs as part of the function, so that it can wait in virtual time.
    if (bundle !== true) return mock === undefined ? this.#fetchReal(...values) : callMock(mock, ...values)

    const caller = Globals.current()
    if (mock === undefined || !url.startsWith("http")) {
      if (caller === undefined || !url.startsWith("http")) return asSent(await this.#fetchReal(...values))
      // The path and the query may hold a secret.
      throw this.#refuse(
        `a request to ${new URL(url).origin}`,
        `Answer it in the option "fetch", which may call \`fetch\``
      )
    }

    // The mock is the test's code, so it has the test's files and network.
    const ambient = caller && Object.assign({}, caller, { realm: undefined, fetch: this.#fetchReal })
    return Globals.run(ambient, () => callMock(mock, ...values).then(asSent))
  }

  #refuse(subject: string, remedy: string): Error {
    const message = `${subject} was stopped, because it would leave the test. ${remedy}`
    Globals.current()?.log("error", message)
    if (this.refusals.size < maxRefusals) this.refusals.add(message)
    return new TypeError(message)
  }
}
