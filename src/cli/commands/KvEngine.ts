/** `shoal kv move`, `connect` and `prune`: change the key-value store's engine. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { Namespaces } from "../../platform/api/KvDataSchemas.ts"
import { Engine, Pruned } from "../../platform/api/KvSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { CommandError, usage } from "../Failure.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

interface MoveFlags extends Inspect.Flags {
  readonly engine: string | undefined
  readonly cancel: boolean
  readonly acceptLoss: boolean
}

const timeout = "1 minute"
const request = { reads: Engine, timeout } as const
const pollMs = 500
/** How many polls a move gets to undo itself, and a node to respond again. */
const maxPolls = 120

const nameOf = ({ database, name }: Engine, which: "current" | "other"): string =>
  (name === "postgres") === (which === "current") ? `PostgreSQL at ${database}` : "the embedded engine"

const progressOf = ({ move }: Engine): string =>
  move === null || move.phase === "preparing" ? "preparing" : `${move.phase} ${move.keys} of ${move.totalKeys} keys`

const describeLeftover = (engine: Engine): string => {
  const caveat = engine.failure ? ", possibly incomplete" : ""
  return `old copy   in ${nameOf(engine, "other")}${caveat}; delete it with \`shoal kv prune\``
}

/** The lines of `shoal kv status`. */
export const describe = (engine: Engine): ReadonlyArray<string> => [
  `engine     ${engine.name === "embedded" ? "embedded" : nameOf(engine, "current")}`,
  ...engine.move === null ? [] : [`moving     to ${nameOf(engine, "other")}: ${progressOf(engine)}`],
  ...engine.failure === null
    ? []
    : [`last move  ${engine.move ? "is stuck or being undone" : "was undone"}: ${engine.failure}`],
  ...engine.hasLeftover ?
    [describeLeftover(engine)]
    : []
]

const report = (flags: Inspect.Flags, engine: Engine) => {
  const leftover = engine.hasLeftover
    ? `; \`shoal kv prune\` deletes the ${engine.failure ? "unfinished" : "old"} copy in ${nameOf(engine, "other")}`
    : ""
  return Inspect.report(flags, engine, Table.clean(`the store is in ${nameOf(engine, "current")}${leftover}`))
}

const urlFromEnv = Effect.flatMap(Session, ({ env }) => {
  const url = env["SHOAL_KV_DATABASE"]?.trim()
  return url ? Effect.succeed(url) : usage("set SHOAL_KV_DATABASE to postgres://USER:PASSWORD@HOST:PORT/DATABASE")
})

const failed = (message: string): CommandError => new CommandError({ message, reason: "unavailable", retryable: true })

/** Waits until a move has ended. */
const follow = (flags: Inspect.Flags, server: URL, first: Engine) => {
  let latest = first
  const poll = AdminClient.call(server, "GET /system/kv/engine", request).pipe(
    Effect.retry({ times: maxPolls / 6, schedule: Schedule.spaced(pollMs) }),
    Effect.mapError(({ message }) => failed(`the move continues, and \`shoal kv status\` shows it, but ${message}`))
  )
  const waiting = Effect.gen(function*() {
    for (let polls = 0; latest.move !== null; polls += Number(latest.failure !== null)) {
      if (polls > maxPolls) return yield* failed(`the move is stuck, and the master keeps trying: ${latest.failure}`)
      latest = yield* Effect.delay(poll, pollMs)
    }
    return latest
  })
  return Progress.unless(flags.json, () => progressOf(latest), waiting)
}

const cancel = Effect.fnUntraced(function*(flags: Inspect.Flags, server: URL) {
  const last = yield* follow(flags, server, yield* AdminClient.call(server, "DELETE /system/kv/move", request))
  if (last.failure === null) return yield* failed(`the move to ${nameOf(last, "current")} had already finished`)
  yield* report(flags, last)
})

const warn = (text: string) => Session.use(({ printError }) => printError(`shoal: warning: ${Table.clean(text)}\n`))

const warnOfLoss = Effect.fnUntraced(function*(server: URL, { failure }: Engine) {
  const { namespaces } = yield* AdminClient.call(server, "GET /system/kv/namespaces", { reads: Namespaces, timeout })
  const keys = namespaces.reduce((sum, each) => sum + each.keys, 0)
  const source = failure === null ? "an outdated copy" : "the copy of an unfinished move, which may be incomplete"
  const contents = keys === 0 ? "the store is empty" : `the store has ${keys} keys from ${source}`
  yield* warn(`${contents}; restore a newer backup with \`shoal restore BACKUP --overwrite-keys\``)
})

export const move = Effect.fn("KvEngine.move")(function*(flags: MoveFlags) {
  const { acceptLoss, engine } = flags
  const server = yield* AdminClient.server(flags)
  if (flags.cancel) return yield* cancel(flags, server)
  if (engine === undefined || !/^(embedded$|postgres)/.test(engine)) {
    return yield* usage("name the engine: `shoal kv move postgres` or `shoal kv move embedded`")
  }
  const payload = { to: engine === "postgres" ? yield* urlFromEnv : engine, acceptLoss }
  const before = yield* AdminClient.call(server, "GET /system/kv/engine", request)
  const starting = AdminClient.call(server, "POST /system/kv/move", { ...request, payload })
  const started = yield* Progress.unless(flags.json, "checking both engines", starting)
  if (acceptLoss) yield* warnOfLoss(server, before)
  else if (before.hasLeftover && before.database !== started.database) {
    yield* warn(`${before.database} keeps its old copy; drop the shoal_kv* tables there when you no longer need it`)
  }
  const last = yield* follow(flags, server, started)
  if ((last.name === "embedded") !== (engine === "embedded")) {
    return yield* failed(`the move was undone, and the store stays in ${nameOf(last, "current")}: ${last.failure}`)
  }
  yield* report(flags, last)
})

export const connect = Effect.fn("KvEngine.connect")(
  function*(flags: Inspect.Flags & { readonly url: string | undefined; readonly acceptLoss: boolean }) {
    const payload = { url: flags.url ?? (yield* urlFromEnv), acceptLoss: flags.acceptLoss }
    const connecting = AdminClient.call(yield* AdminClient.server(flags), "POST /system/kv/connect", {
      ...request,
      payload
    })
    yield* report(flags, yield* Progress.unless(flags.json, "connecting every node", connecting))
  }
)

export const prune = Effect.fn("KvEngine.prune")(function*(flags: Inspect.Flags) {
  let deleted = 0
  const step = AdminClient.call(yield* AdminClient.server(flags), "POST /system/kv/prune", { reads: Pruned, timeout })
    .pipe(Effect.tap((result) => Effect.sync(() => deleted += result.deleted)))
  yield* Progress.unless(flags.json, () => `deleted ${deleted} keys`, Effect.repeat(step, { until: (_) => _.isDone }))
  yield* Inspect.report(flags, { deleted }, "no old copy is left")
})
