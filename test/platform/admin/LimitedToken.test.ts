/** Audits every admin route with a token that is limited to the function `shop`, in a cluster that also runs `bank`. */
import { beforeAll, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { vi } from "vitest"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import { Certificates } from "../../../src/platform/certificates/Certificates.ts"
import { JobStore } from "../../../src/platform/jobs/store/JobStore.ts"
import { Secrets } from "../../../src/platform/secrets/Secrets.ts"
import { routes } from "../api/RouteScopes.ts"
import { started } from "./AdminWorld.ts"

const grant: Grant = {
  id: "1",
  name: "ci",
  scope: "deploy",
  functions: ["shop"],
  secrets: ["SHARED", "SHOP_KEY"],
  domains: ["listed.test"]
}

/** A request whose answer is `status`. If it mentions `bank`, it is also sent with `void`, which does not exist, and the
 * two answers must match. */
interface Probe {
  readonly status: number
  readonly path?: string
  readonly body?: object
}

const deployment = (service: string, more: object = {}) => ({ service, bundle: btoa(`// ${service}`), ...more })
const deploys: ReadonlyArray<Probe> = [
  { status: 403, body: deployment("bank") },
  { status: 403, body: deployment("shop", { domains: ["bank.test"] }) },
  { status: 403, body: deployment("shop", { domains: ["listed.test"] }) },
  { status: 403, body: deployment("shop", { options: { secrets: { KEY: "bank_KEY" } } }) }
]
const readable: ReadonlyArray<Probe> = [{ status: 200 }]
/** The route's path names `bank` or its secret. */
const denied: ReadonlyArray<Probe> = [{ status: 403 }]
const secretChanges: ReadonlyArray<Probe> = [
  { status: 403, body: { value: "x" } },
  { status: 403, path: "/system/secrets/SHARED?force=true", body: { value: "x" } },
  { status: 200, path: "/system/secrets/SHOP_KEY?force=true", body: { value: "x" } }
]
const databaseAt = (route: string) =>
  ["sql.bank", "shop/sql.OWN"].map((name) => ({ status: 403, path: `/system/sql/${route}?namespace=${name}` }))
const namespaceAt = (route: string): ReadonlyArray<Probe> =>
  ["bank", "shop/OWN"].map((name) => ({ status: 403, path: `/system/kv/${route}?namespace=${name}&key=a` }))
const jobAt = (suffix: string): ReadonlyArray<Probe> => [{ status: 404, path: `/system/jobs/bank-1${suffix}` }]
const executionsAt = (route: string, status: number): ReadonlyArray<Probe> => [
  { status, path: `/system/${route}` },
  { status: 403, path: `/system/${route}?function=bank` }
]

const decisions: Readonly<Record<string, ReadonlyArray<Probe>>> = {
  // These describe the nodes rather than any function.
  "GET /system/openapi.json": readable,
  "GET /system/identity": readable,
  "GET /system/members": readable,
  "GET /system/release": readable,

  "GET /system/status": readable,
  "GET /system/functions": readable,
  "GET /system/activity": readable,
  "GET /system/functions/:name/activity": denied,
  "GET /system/domains": readable,
  "GET /system/certificates": readable,
  "GET /system/secrets": readable,
  "GET /system/secrets/:name/rotation": [...denied, { status: 200, path: "/system/secrets/SHARED/rotation" }],
  "GET /system/projects": readable,
  "GET /system/projects/:name": denied,
  "GET /system/queues": readable,
  "GET /system/platforms": readable,
  "GET /system/volumes": readable,
  "GET /system/kv/namespaces": readable,
  "GET /system/kv/keys": namespaceAt("keys"),
  "GET /system/kv/value": namespaceAt("value"),
  "PUT /system/kv/value": namespaceAt("value"),
  "DELETE /system/kv/value": namespaceAt("value"),
  "GET /system/kv/export": namespaceAt("export"),
  "POST /system/kv/import": namespaceAt("import"),
  "POST /system/sql/query": databaseAt("query"),
  "POST /system/sql/migrate": databaseAt("migrate"),
  "POST /system/sql/plan": databaseAt("plan"),
  "PUT /system/sql/upload": databaseAt("upload"),
  "POST /system/sql/replace": databaseAt("replace"),
  "DELETE /system/kv/namespaces": namespaceAt("namespaces"),
  "PUT /system/kv/limit": namespaceAt("limit"),
  "GET /system/schedules": [...readable, { status: 403, path: "/system/schedules?function=bank" }],
  "GET /system/logs": [
    ...readable,
    { status: 403, path: "/system/logs?function=bank&function=shop" },
    { status: 403, path: "/system/logs?project=bank" }
  ],
  "GET /system/jobs": [...readable, { status: 403, path: "/system/jobs?function=bank&function=shop" }],
  "GET /system/jobs/:id": jobAt(""),
  "POST /system/jobs/:id/retry": jobAt("/retry"),
  "POST /system/jobs/:id/cancel": jobAt("/cancel"),
  "GET /system/workflows": readable,
  "POST /system/workflows/wake": executionsAt("workflows/wake", 200),
  "GET /system/executions": executionsAt("executions", 200),
  "GET /system/executions/:id": executionsAt("executions/a", 404),
  "POST /system/executions/:id/cancel": executionsAt("executions/a/cancel", 404),
  "POST /system/executions/:id/resume": executionsAt("executions/a/resume", 404),
  "POST /system/executions/:id/retry": executionsAt("executions/a/retry", 404),
  "POST /system/functions": deploys,
  "PUT /system/functions": deploys,
  "DELETE /system/functions": [{ status: 403, body: { functionName: "bank" } }],
  "POST /system/domains": [
    { status: 403, body: { domain: "bank.test", function: "shop", force: true } },
    { status: 403, body: { domain: "listed.test", function: "shop", force: true } },
    { status: 403, body: { domain: "listed.test", function: "bank" } }
  ],
  "DELETE /system/domains": [{ status: 404, body: { domain: "bank.test" } }],
  "PUT /system/secrets/:name": secretChanges,
  "DELETE /system/secrets/:name": secretChanges,
  // Files are shared by content, so a token can ask about a file only if it knows the file's hash.
  "POST /system/files": [{ status: 200, body: { digests: [] } }],
  "PUT /system/files/:digest": [{ status: 400, body: {} }],

  ...Object.fromEntries([
    "GET /system/functions/:name",
    "GET /system/function/:name",
    "POST /system/functions/:name/rollback",
    "GET /system/functions/:name/rollout",
    "GET /system/functions/:name/start",
    "GET /system/functions/:name/env",
    "POST /system/functions/:name/rollout",
    "DELETE /system/functions/:name/versions/:version",
    "POST /system/functions/:name/update",
    "POST /system/functions/:name/restart",
    "POST /system/functions/:name/run",
    "POST /system/functions/:name/input",
    "POST /system/functions/:name/stop",
    "POST /system/functions/:name/start",
    "GET /system/volumes/:name",
    "POST /system/volumes/:name/settings",
    "POST /system/volumes/:name/snapshot",
    "POST /system/volumes/:name/restore",
    "POST /system/volumes/:name/move",
    "POST /system/volumes/:name/import",
    "GET /system/volumes/:name/export",
    "DELETE /system/volumes/:name",
    "PUT /system/volume-blobs/:digest",
    "POST /system/schedules/:name/run",
    "DELETE /system/functions/:name/aliases/:alias",
    "POST /system/projects/:name/plan",
    "POST /system/projects/:name/deploy",
    "POST /system/projects/:name/rollback",
    "PUT /system/projects/:name/bundles/:digest",
    "DELETE /system/projects/:name",
    "GET /system/doctor",
    "POST /system/baseline",
    "POST /system/baseline/verify",
    "POST /system/handover",
    "POST /system/forget",
    "GET /system/machines",
    "PUT /system/machines",
    "POST /system/leave",
    "GET /system/alerts",
    "PUT /system/alerts",
    "POST /system/alerts/test",
    "GET /system/kv",
    "POST /system/kv/recover",
    "GET /system/kv/engine",
    "POST /system/kv/move",
    "DELETE /system/kv/move",
    "POST /system/kv/connect",
    "POST /system/kv/prune",
    "GET /system/kv/conflicts",
    "DELETE /system/kv/conflicts",
    "GET /system/offsite",
    "GET /system/offsite/lineage",
    "PUT /system/offsite",
    "PUT /system/offsite/restored",
    "DELETE /system/offsite",
    "POST /system/offsite/run",
    "POST /system/offsite/preview",
    "GET /system/offsite/backups",
    "GET /system/backup",
    "POST /system/backup",
    "PUT /system/bundles/:digest",
    "POST /system/restore",
    "POST /system/restore/secrets",
    "POST /system/restore/tokens",
    "POST /system/release",
    "GET /system/keys",
    "POST /system/keys",
    "DELETE /system/keys",
    "POST /system/keys/use",
    "GET /system/changes",
    "GET /system/events",
    "POST /system/events",
    "POST /system/queries",
    "GET /system/tags",
    "POST /system/tags",
    "POST /system/join",
    "GET /system/tokens",
    "POST /system/tokens",
    "DELETE /system/tokens/:name",
    "POST /system/certificates",
    "DELETE /system/certificates",
    "POST /system/certificates/renew"
  ].map((route) => [route, denied]))
}

const setUp = async () => {
  const changed: Array<string> = []
  const users: Record<string, Array<string>> = { SHARED: ["bank", "shop"], SHOP_KEY: ["shop"], bank_KEY: ["bank"] }
  const change = (name: string) =>
    Effect.sync(() => changed.push(name)).pipe(Effect.as({ name, usedBy: users[name] ?? [], pending: [] }))
  const secrets = Layer.succeed(Secrets, {
    list: Effect.succeed(
      Object.entries(users).map(([name, usedBy]) => ({ name, usedBy, status: "set" as const, updatedAt: 1 }))
    ),
    set: change,
    remove: change,
    require: () => Effect.void
  })
  const job = { id: "bank-1", queue: "bank", state: "dead", attempts: 1, createdAt: 0, updatedAt: 0, runAt: 0 } as const
  const jobs = Layer.mock(JobStore)({
    kind: "embedded",
    isPartial: Effect.succeed(false),
    counts: () => Effect.succeed([{ queue: "bank", waiting: 0, running: 0, succeeded: 0, dead: 1, cancelled: 0 }]),
    list: () => Effect.succeed([job]),
    get: (id) => Effect.succeed(id === job.id ? Option.some({ ...job, element: {} }) : Option.none())
  })
  const unset = { source: null, issuer: null, expiresAt: null, nextOrderAt: null, error: null, remedy: null }
  const listed = ["bank.test", "shop.test"]
    .map((host) => ({ ...unset, host, status: "pending" as const, inUse: true, ordering: true }))
  const certificates = Layer.mock(Certificates)({ list: Effect.succeed(listed) })
  const { cluster, send } = started(undefined, { certificates, secrets, jobs })
  /** Lets routes that are loaded on demand finish loading, which takes real time. */
  const ask = async (...request: Parameters<typeof send>) => {
    const fiber = cluster.fork(send(...request))
    cluster.world.runFor(1)
    await vi.dynamicImportSettled()
    return cluster.get(Fiber.join(fiber))
  }
  const options = { schedules: [{ cron: "0 3 * * *" }] }
  for (
    const body of [
      deployment("shop", { domains: ["shop.test/api"] }),
      deployment("bank", { domains: ["bank.test", "listed.test"], options }),
      deployment("bank", { bundle: btoa("// next"), rollout: { shares: [10] }, options })
    ]
  ) expect((await ask("a", "POST", "/system/functions", body)).status).toBe(200)
  cluster.world.runFor(100)
  const state = () => ({
    secrets: changed.filter((name) => name !== "SHOP_KEY"),
    rest: ["functions/bank", "domains"].map((path) => cluster.get(send("b", "GET", `/system/${path}`)))
  })
  return { ask, state }
}

describe("a token that is limited to one function", () => {
  let world: Awaited<ReturnType<typeof setUp>>
  beforeAll(async () => {
    world = await setUp()
  })

  it("has a decision for every route", () => {
    expect(Object.keys(decisions).sort()).toEqual(routes.map(({ method, pattern }) => `${method} ${pattern}`).sort())
  })

  it.each(routes)(
    "neither changes nor learns about another through $method $pattern",
    async ({ method, pathTo, pattern }) => {
      const { ask, state } = world
      const before = state()
      for (const { status, ...probe } of decisions[`${method} ${pattern}`] ?? []) {
        const request = JSON.stringify({ path: pathTo({ function: "bank", secret: "bank_KEY" }), ...probe })
        const send = (name: string) => {
          const { body, path } = JSON.parse(request.replaceAll("bank", name))
          return ask("b", method, path, body, grant)
        }
        const answer = await send("bank")
        expect(answer.status, request).toBe(status)
        if (!request.includes("bank")) expect(JSON.stringify(answer)).not.toContain("bank")
        else expect(JSON.stringify(answer)).toBe(JSON.stringify(await send("void")).replaceAll("void", "bank"))
      }
      expect(state()).toEqual(before)
    }
  )

  it("lists the certificates of its own domains", async () => {
    const { body } = await world.ask("b", "GET", "/system/certificates", undefined, grant)
    expect(body).toMatchObject([{ host: "shop.test" }])
  })

  it("sees only its own function in the cluster's totals", async () => {
    const { ask } = world
    expect((await ask("b", "GET", "/system/status")).body).toMatchObject({ functions: 2, rollout: { bank: {} } })
    expect((await ask("b", "GET", "/system/status", undefined, grant)).body).toMatchObject({
      functions: 1,
      rollout: null
    })
  })
})
