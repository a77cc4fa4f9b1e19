import { expect, it } from "@effect/vitest"
import * as DevHosts from "../../../src/cli/dev/DevHosts.ts"

it("keeps subdomains, wildcards and paths, and never merges two hosts", () => {
  const expected = {
    "shop.org": "shop-2.localhost",
    "https://Shop.com/": "shop.localhost",
    "shop.com/api/*": "shop.localhost/api",
    "*.shop.com": "*.shop.localhost",
    "www.shop.org": "www.shop-2.localhost",
    "blog.com": "blog-2.localhost",
    "blog.localhost": "blog.localhost",
    "*.test": "*.test.localhost"
  }
  const hosts = DevHosts.make(Object.keys(expected))

  expect(hosts(["shop.app", "not valid"])).toEqual([{ domain: "shop.app", local: "shop-3.localhost" }])
  expect(hosts(Object.keys(expected)).map(({ local }) => local)).toEqual(Object.values(expected))
})
