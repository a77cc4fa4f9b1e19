/** `shoal jobs`: inspects and manages background jobs. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { FunctionName } from "../../contract/Manifest.ts"
import * as Target from "../../contract/protocol/Target.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import * as JobSchemas from "../../platform/api/JobSchemas.ts"
import { maxListed, State } from "../../platform/jobs/store/Job.ts"
import * as Unreached from "../../platform/jobs/Unreached.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as Client from "../client/Client.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as Report from "../output/Report.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

const Listing = Schema.Array(JobSchemas.Job)
const maxShownBody = 2000

const colors: Readonly<Record<State, Table.Color>> = {
  waiting: "yellow",
  running: "cyan",
  succeeded: "green",
  dead: "red",
  cancelled: "dim"
}

const formatLag = (ms: number): string => ms < 1000 ? "-" : Duration.format(Duration.seconds(Math.floor(ms / 1000)))

const describeQueues = (all: ReadonlyArray<JobSchemas.Queue>, style: Table.Style): string =>
  all.length === 0 ? "no jobs; enqueue one with `shoal invoke NAME --async`" : Table.render(
    ["FUNCTION", ...State.literals.map((state) => state.toUpperCase()), "LAG"],
    all.map((queue) => [
      queue.function,
      ...State.literals.map((state) => ({
        text: String(queue[state]),
        color: queue[state] > 0 ? colors[state] : undefined
      })),
      formatLag(queue.lagMs)
    ]),
    style
  ) + (all.some(({ held = 0 }) => held > 0) ? "\nsome jobs are held; run `shoal jobs held` to see them" : "")

export const queues = (flags: Inspect.Flags) =>
  Inspect.show(flags, "GET /system/queues", { reads: Schema.Array(JobSchemas.Queue) }, describeQueues)

interface ListFlags extends Inspect.Flags {
  readonly name: string | undefined
  readonly state: ReadonlyArray<string>
  readonly limit: string | undefined
  readonly held?: true
}

const stateOf = ({ held, state }: JobSchemas.Job): string => held === true ? "held" : state

const toRow = (job: JobSchemas.Job): ReadonlyArray<Table.Cell> => [
  job.id,
  job.function,
  { text: stateOf(job), color: colors[job.state] },
  String(job.attempts),
  Report.time(job.createdAt),
  job.state === "succeeded" ? "" : job.error ?? ""
]

export const list = Effect.fn("Jobs.list")(function*(flags: ListFlags) {
  const unknown = flags.state.find((state) => !Schema.is(State)(state))
  if (unknown !== undefined) {
    return yield* new UsageError({ message: `--state: "${unknown}" is not one of ${State.literals.join(", ")}` })
  }
  const limit = Number(flags.limit ?? JobSchemas.defaultLimit)
  if (!Number.isInteger(limit) || limit < 1 || limit > maxListed) {
    return yield* new UsageError({ message: `--limit: expected an integer from 1 to ${maxListed}` })
  }
  const state = flags.state.filter(Schema.is(State))
  yield* Inspect.show(flags, "GET /system/jobs", {
    query: { limit, state, function: flags.name, held: flags.held && "true" },
    reads: Listing
  }, (all, style) => {
    const jobs = flags.held ? all.filter(({ held }) => held) : all
    if (jobs.length === 0) return "no matching jobs"
    const head = ["ID", "FUNCTION", "STATE", "ATTEMPTS", "CREATED", "ERROR"]
    const table = Table.render(head, jobs.map(toRow), style, ["CREATED", "ATTEMPTS"])
    return jobs.length < limit ? table : `${table}\nshowing the newest ${limit}; use --limit or --state to see others`
  })
})

type Line = readonly [label: string, text: string | null]

const describeRequest = (name: string, request: JobSchemas.Request): ReadonlyArray<Line> => {
  const { body, bodyEncoding, callback, headers, ref } = request
  const text = body.length > maxShownBody ? `${body.slice(0, maxShownBody)}... (use --json for the full body)` : body
  return [
    ["request", `POST ${Target.prefix}${Target.format(name, ref ?? undefined)}${request.path}`],
    ...Object.entries(headers).map(([header, value]): Line => ["", `${header}: ${value}`]),
    ...(bodyEncoding === "base64" ? ["binary data; use --json for Base64 output"] : text.trimEnd().split(/\r?\n/))
      .map((line, at): Line => [at === 0 ? "body" : "", body === "" ? null : line]),
    ["callback", callback]
  ]
}

const describe = (job: JobSchemas.Detail, style: Table.Style): string => {
  const lines: ReadonlyArray<Line> = [
    ["id", job.id],
    ["function", job.function],
    ["state", stateOf(job)],
    ["attempts", String(job.attempts)],
    ["created", Report.time(job.createdAt)],
    ["updated", Report.time(job.updatedAt)],
    ["due", job.runAt && Report.time(job.runAt)],
    ["node", job.node],
    ["last error", job.error],
    ...job.request === null ? [] : describeRequest(job.function, job.request),
    ["logs", `shoal logs --call ${job.id}`]
  ]
  return lines.flatMap(([label, text]) =>
    text === null ? [] : Table.paint(label.padEnd(12), "dim", style) + Table.clean(text)
  )
    .join("\n")
}

interface Flags extends Inspect.Flags {
  readonly id: string
}

const paramsOf = (id: string): Effect.Effect<{ readonly id: string }, UsageError> =>
  /^\w[\w.:-]{0,127}$/.test(id)
    ? Effect.succeed({ id })
    : Effect.fail(new UsageError({ message: `"${id}" is not a job ID; run \`shoal jobs list\` to see the IDs` }))

export const show = (flags: Flags) =>
  Effect.flatMap(
    paramsOf(flags.id),
    (params) => Inspect.show(flags, "GET /system/jobs/:id", { params, reads: JobSchemas.Detail }, describe)
  )

const actions = {
  retry: { done: "requeued", selects: "dead", route: "POST /system/jobs/:id/retry", filter: { state: ["dead"] } },
  cancel: {
    done: "cancelled",
    selects: "waiting",
    route: "POST /system/jobs/:id/cancel",
    filter: { state: ["waiting"] }
  },
  cancelDead: {
    done: "cancelled",
    selects: "dead",
    route: "POST /system/jobs/:id/cancel",
    filter: { state: ["dead"] }
  },
  release: { done: "released", selects: "held", route: "POST /system/jobs/:id/retry", filter: { held: "true" } },
  discard: { done: "discarded", selects: "held", route: "POST /system/jobs/:id/cancel", filter: { held: "true" } }
} as const

type Action = keyof typeof actions

/** Applies the action to all of a function's eligible jobs. Returns how many changed, and whether a node was out of
 * reach. The list is paged through once, from newest to oldest, so a retried job that fails again is not retried a
 * second time. */
const changeAll = Effect.fnUntraced(function*(server: URL, action: Action, name: string | undefined) {
  if (name !== undefined && !Schema.is(FunctionName)(name)) {
    return yield* new UsageError({ message: `--all: "${name}" is not a function name` })
  }
  const session = yield* Session
  const { filter, route } = actions[action]
  let refused: { readonly count: number; readonly message: string } | undefined
  let count = 0
  let isPartial = false
  const changeOne = Effect.fnUntraced(function*({ id }: JobSchemas.Job) {
    const request = AdminRequest.make(route, { params: { id } })
    const reply = yield* Client.call(server, request)
    const error = yield* Effect.match(Client.ensureSuccess(server, request, reply), {
      onSuccess: () => undefined,
      onFailure: (error) => error
    })
    if (error === undefined || error.answer?.["isCancelledHere"] === true) {
      count++
      isPartial ||= error !== undefined
    } else if (reply.status === 409) {
      // The job belongs to a workflow, or its state changed after it was listed.
      refused = { count: (refused?.count ?? 0) + 1, message: error.message }
    } else return yield* error
  })
  for (let after: string | undefined;;) {
    const request = AdminRequest.make("GET /system/jobs", {
      query: { function: name, ...filter, limit: maxListed, after }
    })
    const reply = yield* Client.call(server, request)
    const jobs = yield* (yield* AdminClient.parse(server, request, reply)).read(Listing)
    isPartial ||= reply.headers["x-shoal-partial"] !== undefined
    yield* Effect.forEach(jobs, changeOne, { concurrency: 8, discard: true })
    const next = reply.headers["x-shoal-next"]
    if (next === undefined) break
    after = decodeURIComponent(String(next))
    yield* session.printError(`${actions[action].done} ${count} jobs so far\n`)
  }

  if (refused !== undefined) yield* session.printError(`shoal: skipped ${refused.count}: ${refused.message}\n`)
  return { count, isPartial }
})

export const change = Effect.fn("Jobs.change")(function*(
  action: Action,
  flags: Inspect.Flags & { readonly id: string | undefined; readonly all: boolean }
) {
  const server = yield* AdminClient.server(flags)
  const { done, route, selects } = actions[action]
  if (flags.all) {
    const { count, isPartial } = yield* changeAll(server, action, flags.id)
    const answer = { function: flags.id ?? null, count }
    const summary = `${done} ${count} ${selects} ${count === 1 ? "job" : "jobs"}`
    if (action !== "cancel" || !isPartial) return yield* Inspect.report(flags, answer, summary)

    const message = Unreached.explain(`${summary} here, but the function's jobs`)
    return yield* new CommandError({ reason: "unavailable", message, answer })
  }
  if (flags.id === undefined) return yield* new UsageError({ message: "pass a job ID, or --all for every held job" })
  const params = yield* paramsOf(flags.id)
  if (selects === "held") {
    const found = yield* AdminClient.call(server, "GET /system/jobs/:id", { params, reads: JobSchemas.Job })
    if (found.held !== true) {
      return yield* new CommandError({ message: `job ${found.id} is ${found.state}, not held`, reason: "job-state" })
    }
  }
  const { json } = yield* AdminClient.send(server, route, { params })
  yield* Inspect.report(flags, json, `${done} ${flags.id}`)
})
