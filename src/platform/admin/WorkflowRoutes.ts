/** The admin routes for workflow executions, loaded on first use. */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import * as Schema from "effect/Schema"
import * as Grant from "../../contract/protocol/Grant.ts"
import { abridge } from "../../os/text/Phrase.ts"
import { dismiss, isFinal, isRetained } from "../../sdk/workflow/Execution.ts"
import * as Overview from "../../sdk/workflow/Overview.ts"
import * as Rewind from "../../sdk/workflow/Rewind.ts"
import { isValidName } from "../../sdk/workflow/WorkflowKeys.ts"
import * as AdminError from "../api/AdminError.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { RouteRequest } from "../api/AdminRouter.ts"
import * as Permissions from "../api/Permissions.ts"
import * as WorkflowSchemas from "../api/WorkflowSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as NodeEnqueue from "../workflows/NodeEnqueue.ts"
import * as Owners from "../workflows/Owners.ts"
import * as WorkflowMetrics from "../workflows/WorkflowMetrics.ts"

type OneRequest = RouteRequest<"workflows.get">

const iso = (ms: number): string => DateTime.formatIso(DateTime.makeUnsafe(ms))
const isoOrNull = (ms: number | undefined): string | null => ms === undefined ? null : iso(ms)

/** A run whose instance stops records no problem. One such run is no news, because any crash causes it. */
const problemOf = ({ attempts, problem, state }: Overview.Listed): string | null =>
  problem ?? (state === "running" && attempts > 2 ? "its instance keeps stopping during a run" : null)

const toExecution = (name: string, listed: Overview.Listed): WorkflowSchemas.Execution => ({
  id: listed.id,
  key: listed.key ?? null,
  function: name,
  workflow: listed.workflow,
  state: listed.state,
  startedAt: iso(listed.startedAt),
  since: iso(listed.since),
  wakeAt: isoOrNull(listed.wakeAt),
  attempts: listed.attempts,
  ...listed.isDefect && { isDefect: true },
  problem: problemOf(listed)
})

const toDetail = (name: string, detail: Overview.Detail): WorkflowSchemas.Detail => ({
  ...toExecution(name, detail),
  steps: detail.steps.map(({ at, attempt, callId, error, kind, name, until }) => ({
    kind,
    name,
    attempt: attempt ?? null,
    at: iso(at),
    until: isoOrNull(until),
    error: error ?? null,
    callId: callId ?? null
  })),
  omitted: detail.omitted,
  awaits: detail.awaits,
  isInterrupted: detail.isInterrupted,
  error: detail.error ?? null,
  callId: detail.callId ?? null,
  parents: detail.parents
})

/** Finds the owners that a request may see, and names. */
const findOwners = Effect.fnUntraced(
  function*(grant: Grant.Grant | undefined, name: string | null, namespace: string | null = null) {
    if (name !== null) {
      yield* Permissions.require(grant, "functions", [name])
      const isDeployed = (yield* (yield* Catalog).list).some((record) => record.name === name)
      if (!isDeployed) {
        return yield* AdminError.notFound(`no function is named ${name.slice(0, 100)}; run \`shoal functions\``)
      }
    }
    const enqueue = yield* NodeEnqueue.make
    const isWanted = (own: string, bound: string): boolean =>
      (name ?? own) === own && (namespace ?? bound) === bound && Grant.covers(grant, "functions", own)
    return yield* Owners.find({ isWanted, enqueue })
  }
)

export const refreshMetrics = Effect.ignore(Effect.timeout(Effect.flatMap(Owners.find(), WorkflowMetrics.publish), 500))

export const counts = ({ grant }: RouteRequest<"workflows.counts">) =>
  Effect.map(
    findOwners(grant, null),
    (owners) =>
      owners.flatMap((owner) =>
        owner.counts.filter(({ count }) => count > 0).map((each) => ({ function: owner.function, ...each }))
      )
  )

/** Names an owner. A space sorts before every character of a name, as the end of the name does. */
const idOf = (owner: Owners.Owner): string => `${owner.function} ${owner.namespace}`

/** A cursor is an owner's ID, a space, and the position among its executions. */
const resumeAt = <A extends Owners.Owner>(owners: ReadonlyArray<A>, after: string | null) => {
  const [, id = "", cursor] = /^(\S+ \S+) (.+)$/s.exec(after ?? "") ?? []
  if (after !== null && cursor === undefined) {
    return Effect.fail(AdminError.badRequest("the `after` parameter is not a valid cursor"))
  }

  const rest = owners.filter((owner) => idOf(owner) >= id)
  return Effect.succeed(rest.map((owner) => ({ owner, cursor: idOf(owner) === id ? cursor : undefined })))
}

export const list = Effect.fnUntraced(function*({ grant, query }: RouteRequest<"workflows.list">) {
  const limit = Number(query.get("limit") ?? WorkflowSchemas.defaultLimit)
  if (!Number.isInteger(limit) || limit < 1 || limit > WorkflowSchemas.maxLimit) {
    return yield* AdminError.badRequest(
      `the \`limit\` parameter must be an integer from 1 to ${WorkflowSchemas.maxLimit}`
    )
  }
  const states = query.getAll("state")
  if (!Schema.is(Schema.Array(WorkflowSchemas.State))(states)) {
    return yield* AdminError.badRequest(
      `the \`state\` parameter must be one of ${WorkflowSchemas.State.literals.join(", ")}`
    )
  }

  const filter = { workflow: query.get("workflow") ?? undefined, states: states.length === 0 ? undefined : states }
  const key = query.get("key")
  const items: Array<WorkflowSchemas.Execution> = []
  for (
    const { cursor, owner } of yield* resumeAt(yield* findOwners(grant, query.get("function")), query.get("after"))
  ) {
    const wanted = { ...filter, cursor, limit: limit - items.length }
    const page = yield* Owners.attempt((): Promise<Overview.Page> =>
      key === null ? Overview.list(owner.executions, wanted) : Overview.find(owner.executions, key, wanted)
    )
    items.push(...page.items.map((item) => toExecution(owner.function, item)))
    if (page.cursor !== undefined) {
      return yield* AdminResponse.page({ items, next: `${idOf(owner)} ${page.cursor}` }, identity)
    }
  }
  return yield* AdminResponse.page({ items, next: undefined }, identity)
})

export const wake = Effect.fnUntraced(function*({ grant, query }: RouteRequest<"workflows.wake">) {
  const owners = yield* findOwners(grant, query.get("function"), query.get("namespace"))
  let count = 0
  for (const { cursor, owner } of yield* resumeAt(owners, query.get("after"))) {
    const page = yield* Owners.attempt(() => Overview.wake(owner.executions, { cursor }))
    count += page.count
    if (page.cursor !== undefined) return { count, next: `${idOf(owner)} ${page.cursor}` }
  }
  return { count, next: null }
})

/** An execution outside the token's grant appears not to exist. */
const findOne = Effect.fnUntraced(function*({ grant, params: { id }, query }: OneRequest) {
  const owners = isValidName(id) ? yield* findOwners(grant, query.get("function")) : []
  const places = owners.flatMap((owner) =>
    [...new Set(owner.counts.map((each) => each.workflow))].map((workflow) => ({ owner, workflow }))
  ).filter(({ workflow }) => (query.get("workflow") ?? workflow) === workflow)
  const found = (yield* Effect.forEach(places, ({ owner, workflow }) =>
    Effect.map(
      Owners.attempt(() => Overview.describe(owner.executions, { workflow, id })),
      (detail) => detail === undefined ? [] : [{ owner, detail }]
    ), { concurrency: 16 })).flat()

  const [first] = found
  if (first === undefined) {
    return yield* AdminError.of(
      "no-execution",
      `no execution has the ID ${id.slice(0, 100)}, or it has expired; run \`shoal workflows list\``
    )
  }
  const names = new Set(found.map(({ detail, owner }) => `${detail.workflow} of ${owner.function}`))
  if (names.size === 1) return first
  return yield* AdminError.badRequest(
    `several workflows have an execution with this ID (${abridge([...names], 10)}): pass --function or --workflow`
  )
})

export const get = (request: OneRequest) =>
  Effect.map(findOne(request), ({ detail, owner }) => toDetail(owner.function, detail))

const wrongState = (action: string, { id, state }: Overview.Detail): AdminError.AdminError =>
  AdminError.of("execution-state", `cannot ${action} the execution ${id}, because its state is "${state}"`)

export const cancel = Effect.fnUntraced(function*(request: RouteRequest<"workflows.cancel">) {
  const { detail, owner: { executions, function: name } } = yield* findOne(request)
  const address = { workflow: detail.workflow, id: detail.id }
  if (detail.state === "failed" && detail.isDefect === true) {
    yield* Owners.attempt(() => executions.update(address, (old) => old && dismiss(old)))
    return toExecution(name, detail)
  }
  if (isFinal(detail.state) && detail.state !== "cancelled") return yield* wrongState("cancel", detail)

  const hasNoCode = request.payload.force === true || detail.state === "unstarted"
  yield* Owners.attempt(() => hasNoCode ? executions.terminate(address) : executions.interrupt(address, "safe"))
  const after = yield* Owners.attempt(() => Overview.describe(executions, address))
  return toExecution(name, after ?? { ...detail, state: "cancelled" })
})

export const resume = Effect.fnUntraced(function*(request: OneRequest) {
  const { detail, owner } = yield* findOne(request)
  if (detail.state !== "suspended") return yield* wrongState("resume", detail)

  yield* Owners.attempt(() =>
    owner.executions.send({ workflow: detail.workflow, id: detail.id, event: { _tag: "Resume" } })
  )
  return toExecution(owner.function, detail)
})

export const retry = Effect.fnUntraced(function*(request: OneRequest) {
  const { detail, owner: { executions, function: name } } = yield* findOne(request)
  const address = { workflow: detail.workflow, id: detail.id }
  const known = yield* Owners.attempt(() => executions.read(address))
  if (known?.state !== "failed") return yield* wrongState("retry", detail)

  const refuse = (reason: string) =>
    AdminError.of("execution-state", `cannot retry the execution ${detail.id}, because ${reason}`)
  if (!isRetained(known)) return yield* refuse("the release that ran it did not keep its steps")

  const { obstacle } = yield* Owners.attempt(() => Rewind.planFor(executions, known))
  if (obstacle !== undefined) return yield* refuse(`${obstacle}. Start a new execution, with another key`)

  const event = { _tag: "Retry", incarnation: known.incarnation, runs: known.runs } as const
  yield* Owners.attempt(() => executions.send({ ...address, event }))
  return toExecution(name, detail)
})
