import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import * as Https from "node:https"
import type { AddressInfo } from "node:net"
import * as AcmeClient from "../../../../src/platform/certificates/acme/AcmeClient.ts"
import * as TestCertificates from "../TestCertificates.ts"

const { chain, key } = TestCertificates.create(["127.0.0.1"])

const connect = (directory: string, ca?: string) =>
  Effect.runPromise(Effect.scoped(Effect.flip(AcmeClient.connect({ email: "", directory, ca }))))

it("reports an untrusted, overloaded or stopped CA without retrying", async ({ onTestFinished }) => {
  let requests = 0
  const server = Https.createServer({ cert: chain, key }, (_, response) => {
    requests++
    response.writeHead(503, { "retry-after": "120" }).end(JSON.stringify({ detail: "down for\u001b\nmaintenance" }))
  })
  onTestFinished(() => void server.close())
  await once(server.listen(0, "127.0.0.1"), "listening")
  const directory = `https://127.0.0.1:${(server.address() as AddressInfo).port}/`

  expect((await connect(directory)).message).toContain("--acme-ca")
  expect(await connect(directory, chain)).toMatchObject({
    reason: "unavailable",
    message: "the CA is unavailable (down for maintenance)",
    retryAfterMs: 120_000
  })
  expect(requests).toBe(1)
  server.removeAllListeners("connection").on("connection", (socket) => socket.destroy())
  expect(await connect(directory, chain)).toMatchObject({
    reason: "unavailable",
    message: expect.stringContaining(`cannot use the CA at ${directory}`)
  })
})
