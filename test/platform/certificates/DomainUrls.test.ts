import { expect, it } from "@effect/vitest"
import * as DomainUrls from "../../../src/platform/certificates/DomainUrls.ts"

it("gives each domain's URL on the listener that serves it", () => {
  const domains = ["shop.example.com/api", "new.test", "plain.test"]
  const certificates = [
    { host: "*.example.com", status: "valid", expiresAt: "2030-01-01" },
    { host: "new.test", status: "pending", expiresAt: null },
    { host: "plain.test", status: "missing", expiresAt: null }
  ] as const
  expect(DomainUrls.of(domains, { public: { port: 8000 }, publicTls: { port: 443 } }, certificates))
    .toEqual(["https://shop.example.com/api/", "https://new.test/", "http://plain.test:8000/"])
  expect(DomainUrls.of(["new.test"], { public: { port: 80 } }, certificates)).toEqual(["http://new.test/"])
  expect(DomainUrls.of(domains, {}, certificates)).toEqual([])
})
