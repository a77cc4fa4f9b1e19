/** Stands in front of Pebble and adds what it lacks: renewal information (RFC 9773) and `Retry-After`. */
import { once } from "node:events"
import * as Https from "node:https"
import type { AddressInfo } from "node:net"
import { buffer } from "node:stream/consumers"
import type { Pebble } from "./Pebble.ts"
import * as TestCertificates from "./TestCertificates.ts"

const forward = async (target: Https.RequestOptions, body: Buffer) => {
  const [upstream] = await once(Https.request(target).end(body), "response")
  return { upstream, text: (await buffer(upstream)).toString() }
}

export const start = async (pebble: Pebble) => {
  const { chain, key } = TestCertificates.create(["127.0.0.1"])
  const state = {
    /** Replacing it loses every account and order. */
    pebble,
    /** The suggested window, in milliseconds from now. Without one, requests for it fail. */
    window: undefined as readonly [start: number, end: number] | undefined,
    /** The certificates whose renewal information was requested. */
    asked: new Array<string>(),
    /** The `replaces` field of each new order. */
    replaces: new Array<string | undefined>(),
    refusesReplaces: false,
    /** The time between each finalization, which asks for a second's wait, and the next poll. */
    waitsMs: new Array<number>()
  }
  let finalizedAt: number | undefined
  const server = Https.createServer({ cert: chain, key }, async (request, response) => {
    const [body, { headers, method, url = "" }] = [await buffer(request), request]
    const answer = (status: number, value: object) => void response.writeHead(status).end(JSON.stringify(value))
    if (url.startsWith("/renewal/")) {
      state.asked.push(url.slice("/renewal/".length))
      const [start, end] = state.window?.map((offset) => new Date(Date.now() + offset).toISOString()) ?? []
      return start === undefined
        ? answer(503, { detail: "no advice today" })
        : answer(200, { suggestedWindow: { start, end } })
    }
    if (url === "/order-plz") {
      const { replaces } = JSON.parse(Buffer.from(JSON.parse(body.toString()).payload, "base64url").toString())
      if (state.replaces.at(-1) !== replaces) state.replaces.push(replaces)
      if (replaces && state.refusesReplaces) return answer(409, { type: "urn:ietf:params:acme:error:alreadyReplaced" })
    }
    if (url.startsWith("/my-order/") && finalizedAt !== undefined) {
      state.waitsMs.push(performance.now() - finalizedAt)
      finalizedAt = undefined
    }
    const { port } = new URL(state.pebble.args.find((arg) => arg.startsWith("https:")) ?? "")
    const target = { host: "127.0.0.1", port, path: url, method, headers, agent: false, rejectUnauthorized: false }
    const forwarded = await forward(target, body).catch((error: Error) => error)
    // A test may stop Pebble while the node is still talking to it.
    if (forwarded instanceof Error) return answer(502, { detail: forwarded.message })
    const { text, upstream } = forwarded
    if (url === "/dir") return answer(200, { ...JSON.parse(text), renewalInfo: `https://${headers.host}/renewal` })
    const isProcessing = url.startsWith("/finalize-order/") && text.includes("processing")
    if (isProcessing) finalizedAt = performance.now()
    response.writeHead(upstream.statusCode, { ...upstream.headers, ...isProcessing && { "retry-after": "1" } }).end(
      text
    )
  })
  await once(server.listen(0, "127.0.0.1").unref(), "listening")
  const directory = `https://127.0.0.1:${(server.address() as AddressInfo).port}/dir`
  const env = { SHOAL_ACME_EMAIL: "ops@example.com", SHOAL_ACME_DIRECTORY: directory, SHOAL_ACME_CA: chain }
  return Object.assign(state, { env, stop: async () => void server.close() })
}
