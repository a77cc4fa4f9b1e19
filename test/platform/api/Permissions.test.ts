import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import * as AdminError from "../../../src/platform/api/AdminError.ts"
import * as AdminRouter from "../../../src/platform/api/AdminRouter.ts"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import { started } from "../admin/AdminWorld.ts"
import { routes } from "./RouteScopes.ts"

const grant = (scope: Grant["scope"], limits: Partial<Grant> = {}): Grant => ({ id: "1", name: "ci", scope, ...limits })
const limited = grant("deploy", { functions: ["shop"], secrets: ["SHOP_KEY"], domains: ["shop.example.com"] })

describe("every admin route", () => {
  const { handle } = Effect.runSync(AdminRouter.make<never>({}, { unserved: AdminError.of("not-a-node", "") }))
  const isAllowed = (method: string, path: string, grant: Grant | undefined): boolean => {
    const { status } = Effect.runSync(handle({ method, path, query: "", body: undefined, grant }))
    assert.oneOf(status, [403, path === "/system/openapi.json" ? 200 : 404])
    return status !== 403
  }

  it.each(routes)("$method $path needs $scope", ({ limited: access, method, path, pathTo, scope }) => {
    assert.deepStrictEqual({
      clusterKey: isAllowed(method, path, undefined),
      admin: isAllowed(method, path, grant("admin")),
      deploy: isAllowed(method, path, grant("deploy")),
      read: isAllowed(method, path, grant("read")),
      limitedToOwn: isAllowed(method, pathTo({ function: "shop", secret: "SHOP_KEY" }), limited),
      limitedToOthers: isAllowed(method, pathTo({ function: "bank", secret: "BANK_KEY" }), limited)
    }, {
      clusterKey: true,
      admin: true,
      deploy: scope !== "admin",
      read: scope === "read",
      limitedToOwn: access !== "never",
      limitedToOthers: access === "always"
    })
  })
})

describe("a limited deploy token", () => {
  const deployment = (service: string, more: object = {}) => ({ service, bundle: btoa(`// ${service}`), ...more })
  const setUp = () => {
    const { ask, cluster } = started()
    const bank = deployment("bank", { env: { PIN: "pin-4711" }, domains: ["bank.example.com", "*.example.org"] })
    assert.strictEqual(ask("a", "POST", "/system/functions", bank).status, 200)
    const shop = deployment("shop", { domains: ["old.test"], options: { secrets: { SHARED: "BANK_KEY" } } })
    assert.strictEqual(ask("a", "POST", "/system/functions", shop).status, 200)
    cluster.world.runFor(100)
    const as = (grant: Grant, method: string, url: string, body?: object) => ask("b", method, url, body, grant)
    return { ask, as }
  }

  it("cannot reach another function, its secrets or its domains", () => {
    const { as, ask } = setUp()
    const state = () =>
      ["functions/bank", "functions/shop", "domains"].map((path) => ask("b", "GET", `/system/${path}`))
    const before = state()
    const attempts: ReadonlyArray<readonly [string, string, object?]> = [
      ["POST", "functions", deployment("bank")],
      ["PUT", "functions", deployment("bank", { alias: "test" })],
      ["POST", "functions", deployment("shop-2")],
      ["POST", "functions", deployment("shop")],
      // A size error would reveal the length of the kept variables.
      ["POST", "functions", deployment("bank", { keepEnv: true, env: { A: "x".repeat(16_380) } })],
      ["POST", "functions", deployment("shop", { options: { secrets: { SHOP_KEY: "BANK_KEY" } } })],
      ...["bank.example.com", "BANK.example.com/login", "www.example.org", "*.example.com", "node1.internal"].flatMap((
        domain
      ) =>
        [
          ["POST", "functions", deployment("shop", { domains: [domain] })],
          ["POST", "domains", { domain, function: "shop", force: true }]
        ] as const
      ),
      ["POST", "domains", { domain: "shop.example.com", function: "bank" }],
      ["DELETE", "functions", { functionName: "bank" }],
      ["GET", "logs?function=bank&function=shop"]
    ]
    for (const [method, path, body] of attempts) {
      const response = as(limited, method, `/system/${path}`, body)
      assert.deepInclude(response.body, { reason: "out-of-scope" }, `${method} ${path} ${JSON.stringify(body)}`)
    }
    assert.strictEqual(as(limited, "DELETE", "/system/domains", { domain: "bank.example.com" }).status, 404)
    assert.deepStrictEqual(state(), before)
    assert.include(JSON.stringify(ask("b", "GET", "/system/logs?call=1").body), "hello")
    assert.notInclude(JSON.stringify(as(limited, "GET", "/system/logs?call=1")), "hello")
    for (const path of ["/system/functions", "/system/domains"]) {
      const text = JSON.stringify(as(limited, "GET", path).body)
      assert.include(text, "shop")
      assert.notInclude(text, "bank")
    }
  })

  it("cannot take a listed domain that another function owns", () => {
    const { as } = setUp()
    const move = { domain: "bank.example.com", function: "shop", force: true }
    assert.strictEqual(as({ ...limited, domains: [move.domain] }, "POST", "/system/domains", move).status, 403)
    assert.strictEqual(as(grant("deploy"), "POST", "/system/domains", move).status, 200)
  })

  it("deploys its own function, and appears in the history", () => {
    const { as } = setUp()
    const next = deployment("shop", {
      options: { secrets: { KEY: "SHOP_KEY" } },
      domains: ["old.test", "Shop.example.com"],
      replace: true
    })
    assert.strictEqual(as(limited, "POST", "/system/functions", next).status, 200)
    const other = { ...limited, id: "2", name: "ada" }
    assert.strictEqual(as(other, "POST", "/system/functions/shop/rollback", {}).status, 200)
    const { history } = as(limited, "GET", "/system/functions/shop").body as Schemas.Described
    assert.deepStrictEqual(history["live"]?.map(({ by }) => by), [
      { id: "2", name: "ada" },
      { id: "1", name: "ci" },
      undefined
    ])
    assert.strictEqual(as(limited, "DELETE", "/system/functions", { functionName: "shop" }).status, 200)
  })
})
