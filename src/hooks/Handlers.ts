/** Runs the operator's event handlers when membership changes.
 *
 * Different handlers run concurrently, but a handler never overlaps with itself: events that arrive during a run
 * are batched for the next one. Failures and timeouts are logged. A slow handler never blocks membership. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Formatter from "effect/Formatter"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Broadcast from "../membership/Broadcast.ts"
import type { Membership } from "../membership/Membership.ts"
import type { Member } from "../swim/Member.ts"
import * as Backlog from "./Backlog.ts"
import * as Events from "./Events.ts"
import * as Handler from "./Handler.ts"
import * as MembersFile from "./MembersFile.ts"
import type { RunFailure } from "./Process.ts"
import * as Starter from "./Starter.ts"

export type Members = Pick<Membership["Service"], "self" | "changes" | "messages">

/** The maximum number of pending events per handler. */
const capacity = 10_000
/** Events that arrive within this window are batched together. */
const batchWindow = "100 millis"
const shutdownTimeout = "5 seconds"

interface Worker {
  readonly handler: Handler.Handler
  readonly backlog: Backlog.Backlog
  readonly wake: Queue.Queue<void>
}

/** Runs the handlers until the scope closes, then gives running commands 5 seconds to finish. */
export const start = Effect.fnUntraced(function*(
  members: Members,
  settings: Handler.Settings,
  starter: ReturnType<typeof Starter.make> = Starter.make()
): Effect.fn.Return<void, never, Scope.Scope> {
  const execute = yield* starter
  const all = yield* Effect.forEach(
    settings.handlers,
    (handler) =>
      Effect.map(Queue.sliding<void>(1), (wake): Worker => ({ handler, backlog: Backlog.make(capacity), wake }))
  )
  const add = (happened: Events.MemberEvent | Backlog.Message): void => {
    for (const { backlog, handler, wake } of all) {
      const isWanted = "event" in happened
        ? handler.events.includes(happened.event)
        : handler.messages.includes(happened.name)
      if (!isWanted) continue
      Backlog.add(backlog, happened)
      Queue.offerUnsafe(wake, undefined)
    }
  }
  const state = { ending: false }
  const fibers = yield* Effect.forEach(
    all,
    (running) => Effect.forkScoped(serve({ running, members, state, execute, limitMs: settings.limitMs }))
  )
  yield* Effect.addFinalizer(() =>
    Effect.suspend(() => {
      state.ending = true
      for (const { wake } of all) Queue.offerUnsafe(wake, undefined)
      return Effect.timeoutOption(Fiber.awaitAll(fibers), shutdownTimeout)
    })
  )
  const known = Events.make((yield* members.self).id)
  yield* Effect.forkScoped(
    Stream.runForEach(members.changes, (change) => Effect.sync(() => Events.observe(known, change).forEach(add)))
  )
  const messages = new Set(settings.handlers.flatMap((handler) => handler.messages))
  let count = 0
  for (const name of messages) {
    yield* Effect.forkScoped(listen(members, name, (origin, text) => add({ name, origin, text, count: ++count })))
  }
})

/** Subscribes to a broadcast. Accepts any JSON, since only the sender knows the schema. */
const listen = (members: Members, name: string, onMessage: (origin: Backlog.Message["origin"], text: string) => void) =>
  Stream.runForEach(
    members.messages(Broadcast.define({ name, schema: Schema.Json })),
    ({ origin, value }) =>
      Effect.sync(() => onMessage(origin, typeof value === "string" ? value : Formatter.formatJson(value)))
  ).pipe(Effect.retry({ while: ({ _tag }) => _tag === "SlowReader" }), Effect.ignore)

const serve = Effect.fnUntraced(function*({ execute, limitMs, members, running, state }: {
  readonly running: Worker
  readonly members: Members
  readonly state: { readonly ending: boolean }
  readonly execute: Starter.Execute
  readonly limitMs: number
}) {
  const { backlog, handler, wake } = running
  while (!state.ending) {
    yield* Queue.take(wake)
    yield* Effect.sleep(batchWindow)
    while (!state.ending) {
      const batch = Backlog.take(backlog)
      if (batch === undefined) break
      const given = batch._tag === "Message" ? batch : describe(batch.event, batch.members)
      const self = MembersFile.describe(yield* members.self)
      const trouble = yield* execute(handler.command, Handler.input(handler.form, self, given)).pipe(
        Effect.timeoutOrElse({ duration: limitMs, orElse: () => Effect.succeed(timeoutFailure(limitMs)) })
      )
      if (trouble !== undefined) yield* logFailure(handler, Handler.eventOf(given), trouble)
    }
    yield* reportDropped(backlog, handler)
  }
})

const describe = (event: Events.Name, members: ReadonlyArray<Member>): Handler.Trigger => {
  const shown = members.map(MembersFile.describe)
  return { _tag: "Members", event, members: shown, json: Formatter.formatJson(shown) }
}

const timeoutFailure = (limitMs: number): RunFailure => ({
  problem: `timed out after ${Duration.format(Duration.millis(limitMs))}`,
  remedy: "raise --handler-timeout, or detach long-running work with setsid"
})

const logFailure = (handler: Handler.Handler, event: string, trouble: RunFailure) =>
  Effect.annotateLogs(Effect.logWarning("event handler failed"), {
    event,
    program: Handler.program(handler.command),
    ...trouble
  })

const reportDropped = (backlog: Backlog.Backlog, handler: Handler.Handler) =>
  Effect.suspend(() => {
    const { dropped } = backlog
    if (dropped === 0) return Effect.void
    backlog.dropped = 0
    return Effect.annotateLogs(Effect.logWarning("event handler was too slow; events were dropped"), {
      program: Handler.program(handler.command),
      dropped
    })
  })
