import { expect, it, onTestFinished } from "@effect/vitest"
import dns from "node:dns"
import * as LocalDomains from "../../../../src/runtime/executor/guest/LocalDomains.ts"

const hosts: Record<string, string> = { localhost: "127.0.0.1", "api.localhost": "127.0.0.2" }

it.each([
  ["api.localhost", "127.0.0.2"],
  ["shop.localhost", "127.0.0.1"],
  ["shop.test", "unknown"]
])("resolves %s to %s", async (host, expected) => {
  const { lookup } = dns
  onTestFinished(() => void Object.assign(dns, { lookup }))
  Object.assign(dns, {
    lookup: (name: string, _: object, done: (error: Error | null, address?: string) => void) =>
      name in hosts ? done(null, hosts[name]) : done(new Error("unknown"))
  })

  LocalDomains.install()
  const found = await new Promise((resolve) =>
    dns.lookup(host, {}, (error, address) => resolve(error?.message ?? address))
  )
  expect(found).toBe(expected)
})
