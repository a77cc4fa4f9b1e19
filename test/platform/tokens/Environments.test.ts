import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import * as GroupCheck from "../../../src/platform/health/doctor/GroupCheck.ts"
import * as Environments from "../../../src/platform/tokens/Environments.ts"
import type { Listed } from "../../../src/platform/tokens/TokenSchemas.ts"
import * as ProjectWorld from "../projects/ProjectWorld.ts"

const whole: Grant = { id: "1", name: "ci", scope: "deploy", functions: [], secrets: [], domains: [], project: "shop" }
const grant: Grant = { ...whole, previewsOnly: true }
const staging = { preview: "staging", isEnvironment: true }
const name = "cart--staging--shop"
const needed = "use a token created with --project shop and without --previews-only"

const cart = (preview: string, options: object = {}) => ({
  [`cart--${preview}--shop`]: { code: "1", options: { kv: { DB: true, ALL: `stock--${preview}--shop` }, ...options } }
})

describe("a token for previews", () => {
  it("is refused everything in an environment, and told which token it needs", () => {
    const { ask, deploy, deployAlone, digest } = ProjectWorld.make()
    expect(deploy(cart("staging"), { ...staging, grant: whole }).status).toBe(200)

    const before = digest()
    const request = (method: string, path: string, body?: object) => ask("b", method, `/system/${path}`, body, grant)
    const refused = [
      deploy(cart("staging"), { ...staging, grant }),
      deploy(cart("staging"), { preview: "staging", grant }),
      deploy(cart("qa"), { preview: "qa", isEnvironment: true, grant }),
      deploy(cart("pr-1", { group: "empty--staging--shop" }), { preview: "pr-1", grant }),
      deploy(cart("pr-1", { kv: { ALL: "stock--staging--shop" } }), { preview: "pr-1", grant }),
      deploy({ cart: "1" }, { grant }),
      deployAlone(name, "2", {}, grant),
      request("DELETE", "projects/shop", { preview: "staging" }),
      request("DELETE", "functions", { functionName: name }),
      ...[`functions/${name}/env`, `jobs?function=${name}`, "logs?project=shop&preview=staging"]
        .map((path) => request("GET", path)),
      ...["GET", "PUT", "DELETE"].flatMap((method) =>
        [`${name}/DB`, "stock--staging--shop"].map((each) => request(method, `kv/value?namespace=${each}&key=a`))
      )
    ]
    expect(refused).toMatchObject(
      refused.map(() => ({ status: 403, body: { message: expect.stringContaining(needed) } }))
    )
    expect(digest()).toBe(before)
    expect([request("GET", "functions").body, request("GET", "projects").body]).toEqual([[], []])
    expect(ask("b", "GET", `/system/functions/${name}/env`, undefined, whole).status).toBe(200)
  })

  it("covers a preview that is named like another project's environment, until it becomes one", () => {
    const { ask, deploy } = ProjectWorld.make()
    deploy({ "a--staging--blog": "1" }, { ...staging, project: "blog" })
    const read = () => ask("b", "GET", `/system/functions/${name}/env`, undefined, grant).status
    expect([deploy(cart("staging"), { preview: "staging", grant }).status, read()]).toEqual([200, 200])

    deploy(cart("staging"), staging)
    expect(read()).toBe(403)
  })

  it.each([true, false])(
    "gets a warning about a group's secret only in a preview (environment: %s)",
    (isEnvironment) => {
      const { ask, cluster, deploy } = ProjectWorld.make()
      ask("b", "POST", "/system/tokens", { name: "prs", scope: "deploy", project: "shop", previewsOnly: true })
      deploy(cart("staging", { group: "web--staging--shop" }), { ...staging, isEnvironment })
      const functions = cart("staging", { group: "web--staging--shop", secrets: { KEY: "KEY" } })
      const { body } = deploy(functions, { ...staging, isEnvironment })

      const catalog = cluster.catalog("b")
      const token: Listed = { ...grant, status: "active", createdAt: 0 }
      const limited = cluster.get(Effect.provideService(Environments.exclude(token), Catalog, catalog))
      expect(GroupCheck.tokens(cluster.get(catalog.list), [limited])).toHaveLength(isEnvironment ? 0 : 1)
      expect(body).toMatchObject({ warnings: isEnvironment ? [] : [expect.stringContaining("the token prs")] })
    }
  )
})
