/** A node of 0.11.0 knows no keys, and responds to a search with every execution. */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Workflows from "../../../src/cli/commands/Workflows.ts"
import { Session } from "../../../src/cli/Session.ts"
import { answering } from "../fixtures/Answering.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const at = "2027-01-01T00:00:00.000Z"
const times = { startedAt: at, since: at, wakeAt: null }
const execution = { id: "abc", function: "shop", workflow: "Order", state: "waiting", attempts: 0, problem: null }
const missing = { reason: "no-execution", component: "admin", message: "no execution has the ID", retryable: false }

const posted: Array<string> = []
const node = answering(({ method, url }) => {
  if (method === "POST") posted.push(url)
  if (url.startsWith("/system/executions?")) return { body: [{ ...execution, ...times }] }
  return url.startsWith("/system/executions/abc")
    ? { body: { ...execution, ...times } }
    : { status: 404, body: missing }
})

it.live("cancels by ID on an old node, and never mistakes its only execution for a key's", () => {
  const { printed, session } = Sessions.make()
  const flags = { server: node.url, json: false, function: undefined, workflow: undefined, force: false }
  const list = { ...flags, name: undefined, state: [], limit: undefined }
  return Effect.gen(function*() {
    expect((yield* Effect.flip(Workflows.cancel({ ...flags, id: "order-1" }))).message).toContain("ID or key")
    expect((yield* Effect.flip(Workflows.list({ ...list, executionKey: "order-1" }))).message).toContain("0.12.0")
    expect(posted).toEqual([])

    yield* Workflows.list({ ...list, executionKey: undefined })
    expect(printed.stdout).toMatch(/^abc +- +shop/m)
    yield* Workflows.cancel({ ...flags, id: "abc" })
    expect(posted).toEqual(["/system/executions/abc/cancel?function=shop&workflow=Order"])
  }).pipe(Effect.provideService(Session, session))
})
