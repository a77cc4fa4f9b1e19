import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import * as JobSchemas from "../../../src/platform/api/JobSchemas.ts"
import * as JobRecord from "../../../src/platform/jobs/store/JobRecord.ts"
import { JobStore } from "../../../src/platform/jobs/store/JobStore.ts"
import * as JobTable from "../../../src/platform/jobs/store/JobTable.ts"
import * as Ledger from "../../../src/platform/jobs/store/Ledger.ts"
import * as ProjectWorld from "../projects/ProjectWorld.ts"

const decode = Schema.decodeUnknownSync(Schema.Array(JobSchemas.Job))

describe.each([false, true])("a project's jobs, if the store ignores the selection: %s", (isOlder) => {
  const ledger = new Ledger.Ledger(JobTable.makeMemory(), { ...Ledger.defaultLimits, self: "a" })
  const jobs = Layer.mock(JobStore)({
    kind: "embedded",
    isPartial: Effect.succeed(false),
    counts: () => Effect.sync(() => ledger.counts([`["a"]`])),
    list: ({ queues, ...filter }) =>
      Effect.sync(() =>
        ledger.list({ filter: isOlder ? filter : { ...filter, queues }, groups: [`["a"]`] }).map(JobRecord.toJob)
      )
  })
  const { ask, deploy, deployAlone } = ProjectWorld.make({ jobs })
  deploy({ cart: "1", mail: "1" })
  deploy({ "cart--next--shop": "2" }, { preview: "next" })
  deployAlone("bank", "1")

  const queues = ["cart", "bank", "mail", "cart--next--shop", "bank", "removed", "cart"]
  for (const [at, queue] of queues.entries()) {
    const times = { createdAt: at, updatedAt: at, runAt: at }
    const version = { holders: ["a"], generation: 0, term: 0, revision: 0 }
    ledger.add({ id: `j${at}`, queue, state: "waiting", attempts: 0, element: "null", ...times, ...version })
  }

  /** Follows the pages to the end. */
  const list = (query: string, grant?: Grant, after = ""): string => {
    const { body, headers } = ask("b", "GET", `/system/jobs?limit=2&${query}${after}`, undefined, grant)
    const next = headers?.["X-Shoal-Next"]
    const rest = next === undefined ? "" : list(query, grant, `&after=${next}`)
    return [...decode(body).map(({ id }) => id), rest].join(" ").trim()
  }

  it("are paged like those of the cluster and of a function", () => {
    expect(list("")).toBe("j6 j5 j4 j3 j2 j1 j0")
    expect(list("function=bank")).toBe("j4 j1")
    expect(list("project=shop")).toBe("j6 j2 j0")
    expect(list("project=shop&preview=next")).toBe("j3")
    expect(list("project=")).toBe("j5 j4 j1")
    expect(list("project=unknown")).toBe("")
  })

  it("are limited to a token's functions", () => {
    const grant: Grant = { id: "1", name: "ci", scope: "read", functions: ["mail"] }
    expect([list("", grant), list("project=shop", grant), list("project=", grant)]).toEqual(["j2", "j2", ""])
    expect(ask("b", "GET", "/system/jobs?project=shop&function=cart", undefined, grant).status).toBe(403)
  })
})
