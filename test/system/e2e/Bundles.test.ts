/** Runs the conformance suite of the option `bundle` on a real node. */
import { afterAll, beforeAll, describe, expect } from "@effect/vitest"
import { once } from "node:events"
import * as Https from "node:https"
import { buffer } from "node:stream/consumers"
import * as Bundles from "../../conformance/Bundles.ts"
import * as Site from "./Site.ts"

describe("a project on a node", () => {
  let site: Site.Site
  const node = () => site.cluster.node("n1")
  beforeAll(async () => {
    site = await Site.start(1, { args: ["--isolation=required"] })
    for (const [name, input] of Object.entries(Bundles.secrets)) {
      expect(await site.attempt(["secret", "set", name], { input })).toMatchObject({ code: 0 })
    }
    await site.run("deploy", site.write("shop", Bundles.files))
  })
  afterAll(() => site?.cluster.stop())

  Bundles.suite({
    isNode: true,
    fetch: (path, init) => fetch(`${node().http}/function/${path}`, { redirect: "manual", ...init }),
    visit: async (name, path, headers) => {
      const target = site.target(name)
      const [response] = await once(
        Https.get({ ...target, path, headers: { ...target.headers, ...headers } }),
        "response"
      )
      return new Response(await buffer(response), { status: response.statusCode, headers: response.headers })
    },
    log: async (name) => (await node().call(`/system/logs?function=${name}`)).body
  })
})
