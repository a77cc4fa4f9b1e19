/** `shoal workflows`: inspects and manages workflow executions. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { pluralize } from "../../os/text/Phrase.ts"
import * as WorkflowSchemas from "../../platform/api/WorkflowSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as ExecutionLookup from "../client/ExecutionLookup.ts"
import * as WorkflowWake from "../client/WorkflowWake.ts"
import { CommandError, usage } from "../Failure.ts"
import * as Report from "../output/Report.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

const states = WorkflowSchemas.State.literals

const colors: Readonly<Record<WorkflowSchemas.State, Table.Color>> = {
  running: "cyan",
  suspended: "red",
  waiting: "yellow",
  unstarted: "dim",
  failed: "red",
  cancelled: "dim",
  succeeded: "green"
}

const describeCounts = (all: ReadonlyArray<WorkflowSchemas.Count>, style: Table.Style): string => {
  if (all.length === 0) return "no workflow has run yet"

  const groups = [...Map.groupBy(all, (each) => `${each.function} ${each.workflow}`)].sort(([a], [b]) => a < b ? -1 : 1)
  const rows = groups.map(([, counts]) => [
    counts[0]?.function ?? "",
    counts[0]?.workflow ?? "",
    ...states.map((state) => {
      const count = counts.reduce((sum, each) => each.state === state ? sum + each.count : sum, 0)
      return { text: String(count), color: count > 0 ? colors[state] : undefined }
    })
  ])
  return Table.render(["FUNCTION", "WORKFLOW", ...states.map((state) => state.toUpperCase())], rows, style, [
    "UNSTARTED"
  ])
}

export const counts = (flags: Inspect.Flags) =>
  Inspect.show(flags, "GET /system/workflows", { reads: Schema.Array(WorkflowSchemas.Count) }, describeCounts)

interface ListFlags extends Inspect.Flags {
  readonly name: string | undefined
  readonly workflow: string | undefined
  readonly executionKey: string | undefined
  readonly state: ReadonlyArray<string>
  readonly limit: string | undefined
}

/** A longer key would push the other columns off the screen. */
const maxKeyWidth = 40

const describeKey = ({ key }: ExecutionLookup.Execution): string => {
  const characters = Array.from(key ?? "-")
  return characters.length > maxKeyWidth ? `${characters.slice(0, maxKeyWidth - 1).join("")}…` : characters.join("")
}

const toRow = (execution: ExecutionLookup.Execution): ReadonlyArray<Table.Cell> => [
  execution.id,
  describeKey(execution),
  execution.function,
  execution.workflow,
  { text: execution.state, color: colors[execution.state] },
  Report.time(execution.since),
  execution.problem ?? (execution.wakeAt === null ? "" : `until ${Report.time(execution.wakeAt)}`)
]

const describeList = (all: ReadonlyArray<ExecutionLookup.Execution>, limit: number, style: Table.Style): string => {
  if (all.length === 0) return "no matching executions"

  const head = ["ID", "KEY", "FUNCTION", "WORKFLOW", "STATE", "SINCE", "DETAIL"]
  const table = Table.render(head, all.map(toRow), style, ["SINCE"])
  return all.length < limit
    ? table
    : `${table}\nshowing the first ${limit}; use --limit, --state, --workflow or --execution-key to see others`
}

export const list = Effect.fn("Workflows.list")(function*(flags: ListFlags) {
  const isState = Schema.is(WorkflowSchemas.State)
  const unknown = flags.state.find((state) => !isState(state))
  if (unknown !== undefined) return yield* usage(`--state: "${unknown}" is not one of ${states.join(", ")}`)

  const limit = Number(flags.limit ?? WorkflowSchemas.defaultLimit)
  if (!Number.isInteger(limit) || limit < 1 || limit > WorkflowSchemas.maxLimit) {
    return yield* usage(`--limit: expected an integer from 1 to ${WorkflowSchemas.maxLimit}`)
  }

  const { executionKey: key, name, workflow } = flags
  const query = { limit, state: flags.state.filter(isState), function: name, workflow, key }
  const { json, read } = yield* AdminClient.send(yield* AdminClient.server(flags), "GET /system/executions", { query })
  const all = yield* read(Schema.Array(ExecutionLookup.Execution))
  if (key !== undefined && all.some(ExecutionLookup.isFromOldNode)) {
    return yield* new CommandError({ message: "--execution-key needs a node with Shoal 0.12.0 or later" })
  }
  yield* Inspect.report(flags, json, describeList(all, limit, Inspect.style(yield* Session)))
})

const describeTime = ({ at, kind, until }: WorkflowSchemas.Step): string => {
  if (until === null) return ""
  return kind === "timer"
    ? `until ${Report.time(until)}`
    : Duration.format(Duration.millis(Date.parse(until) - Date.parse(at)))
}

const describe = (detail: ExecutionLookup.Detail, style: Table.Style): string => {
  const { attempts, awaits, callId, omitted, parents, problem, state, steps } = detail
  const isCancelling = detail.isInterrupted && (state === "running" || state === "waiting")
  const fields: ReadonlyArray<readonly [label: string, text: string | null]> = [
    ["id", detail.id],
    ["key", detail.key ?? null],
    ["function", detail.function],
    ["workflow", detail.workflow],
    ["state", `${state}${isCancelling ? ", being cancelled," : ""} since ${Report.time(detail.since)}`],
    ["started", Report.time(detail.startedAt)],
    ["parents", parents.map(({ id, workflow }) => `${workflow} ${id}`).join(", ") || null],
    ["waits for", awaits.join(", ") || null],
    ["wakes", detail.wakeAt && Report.time(detail.wakeAt)],
    ["error", detail.error],
    ["attempts", attempts > 1 || problem !== null ? String(attempts) : null],
    ["problem", problem],
    ["logs", callId && `shoal logs --call ${callId}`]
  ]
  const head = fields.flatMap(([label, text]) =>
    text === null ? [] : Table.paint(label.padEnd(11), "dim", style) + Table.clean(text)
  )
  if (steps.length === 0) return head.join("\n")

  const rows = steps.map((step) => [
    Report.time(step.at),
    step.kind,
    step.name,
    String(step.attempt ?? ""),
    describeTime(step),
    { text: step.error ?? "", color: "red" as const },
    step.callId ?? ""
  ])
  const table = Table.render(["AT", "KIND", "STEP", "ATTEMPT", "TIME", "ERROR", "CALL"], rows, style, ["CALL", "KIND"])
  return [...head, "", ...omitted > 0 ? [`(${pluralize(omitted, "earlier step")})`] : [], table].join("\n")
}

type Flags = Inspect.Flags & ExecutionLookup.Selector

const select = Effect.fnUntraced(function*(flags: Flags) {
  const { function: name, id, workflow } = yield* ExecutionLookup.resolve(yield* AdminClient.server(flags), flags)
  return { params: { id }, query: { function: name, workflow } }
})

export const show = (flags: Flags) =>
  Effect.flatMap(
    select(flags),
    (one) => Inspect.show(flags, "GET /system/executions/:id", { ...one, reads: ExecutionLookup.Detail }, describe)
  )

export const cancel = Effect.fn("Workflows.cancel")(function*(flags: Flags & { readonly force: boolean }) {
  const options = { ...yield* select(flags), payload: { force: flags.force }, reads: ExecutionLookup.Execution }
  yield* Inspect.show(
    flags,
    "POST /system/executions/:id/cancel",
    options,
    ({ id, state }) => {
      if (state === "failed") return `dismissed ${id}; \`shoal doctor\` stops reporting its failure`
      return state === "cancelled"
        ? `cancelled ${id}`
        : `interrupted ${id}; it ends once its running activities and its compensations have finished`
    }
  )
})

export const resume = Effect.fn("Workflows.resume")(function*(flags: Flags) {
  const options = { ...yield* select(flags), reads: ExecutionLookup.Execution }
  yield* Inspect.show(flags, "POST /system/executions/:id/resume", options, ({ id }) => `resumed ${id}`)
})

export const retry = Effect.fn("Workflows.retry")(function*(flags: Flags) {
  const options = { ...yield* select(flags), reads: ExecutionLookup.Execution }
  yield* Inspect.show(flags, "POST /system/executions/:id/retry", options, ({ id }) => `retrying ${id}`)
})

export const wake = Effect.fn("Workflows.wake")(
  function*(flags: Inspect.Flags & { readonly name: string | undefined }) {
    const count = yield* WorkflowWake.run(yield* AdminClient.server(flags), { function: flags.name }, flags.json)
    yield* Inspect.report(
      flags,
      { function: flags.name ?? null, count },
      `checked ${pluralize(count, "unfinished execution")}, and replaced their jobs`
    )
  }
)
