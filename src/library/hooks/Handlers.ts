/** Runs the operator's handlers for membership changes, user events and queries.
 *
 * Different handlers run concurrently, but each handler runs only one command at a time. Events that arrive during
 * a run are queued for later runs. Failures and timeouts are logged. A slow handler never blocks the membership
 * protocol. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Formatter from "effect/Formatter"
import * as Queue from "effect/Queue"
import type * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as Background from "../actor/Background.ts"
import * as Feed from "../events/Feed.ts"
import * as QueryChannel from "../events/QueryChannel.ts"
import type { Membership } from "../membership/Membership.ts"
import type { Member } from "../swim/Member.ts"
import * as Backlog from "./Backlog.ts"
import * as Events from "./Events.ts"
import * as Handler from "./Handler.ts"
import * as MembersFile from "./MembersFile.ts"
import type { RunFailure } from "./Process.ts"
import * as Starter from "./Starter.ts"

export type Members = Pick<Membership["Service"], "self" | "changes" | "messages" | "send">

/** The maximum number of pending events per handler. */
const capacity = 10_000
/** Member events that arrive within this window are batched together. */
const batchWindow = "100 millis"
const shutdownTimeout = "5 seconds"

interface Worker {
  readonly handler: Handler.Handler
  readonly backlog: Backlog.Backlog
  readonly wake: Queue.Queue<void>
  /** Held while the command runs. */
  readonly lock: Semaphore.Semaphore
  readonly run: (trigger: Handler.Trigger) => Effect.Effect<Outcome>
}

interface Outcome {
  readonly failure: RunFailure | undefined
  /** The command's output, which is captured only for queries. */
  readonly output: string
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
      Effect.map(Queue.sliding<void>(1), (wake): Worker => ({
        handler,
        backlog: Backlog.make(capacity),
        wake,
        lock: Semaphore.makeUnsafe(1),
        run: (trigger) => runCommand({ execute, handler, members, limitMs: settings.limitMs }, trigger)
      }))
  )
  const add = (
    happened: Events.MemberEvent | Backlog.Message,
    isWanted: (handler: Handler.Handler) => boolean
  ): void => {
    for (const { backlog, handler, wake } of all) {
      if (!isWanted(handler)) continue
      Backlog.add(backlog, happened)
      Queue.offerUnsafe(wake, undefined)
    }
  }
  const state = { ending: false }
  const commands = yield* Scope.fork(yield* Effect.scope, "parallel")
  yield* Effect.forEach(
    all,
    (worker) => Effect.forkIn(Background.supervise("event handlers", serve(worker, state)), commands)
  )
  yield* Effect.addFinalizer(() => {
    state.ending = true
    return Effect.timeoutOption(Effect.forEach(all, ({ lock }) => lock.take(1)), shutdownTimeout)
  })
  const known = Events.make((yield* members.self).id)
  yield* Background.fork(
    "member event handlers",
    Stream.runForEach(members.changes, (change) =>
      Effect.sync(() => {
        for (const happened of Events.observe(known, change)) {
          add(happened, ({ events }) => events.includes(happened.event))
        }
      }))
  )
  let count = 0
  const toMessage = ({ name, origin, payload }: Omit<Feed.Entry, "direct">): Backlog.Message => ({
    name,
    origin,
    text: typeof payload === "string" ? payload : Formatter.formatJson(payload),
    count: ++count
  })
  const names = settings.handlers.flatMap(({ messages }) => messages)
  if (names.length > 0) {
    yield* Feed.read(members, names).pipe(
      Stream.runForEach((entry) =>
        Effect.sync(() => add(toMessage(entry), ({ messages }) => Feed.matches(messages, entry)))
      ),
      Effect.eventually,
      Effect.forkScoped({ startImmediately: true })
    )
  }
  if (settings.handlers.some(({ queries }) => queries !== undefined)) {
    const channel = yield* QueryChannel.of(members)
    yield* channel.serve(Feed.anyName, (request, origin) => respond(all, toMessage({ ...request, origin }), commands))
  }
})

const runCommand = Effect.fnUntraced(function*({ execute, handler, limitMs, members }: {
  readonly execute: Starter.Execute
  readonly handler: Handler.Handler
  readonly limitMs: number
  readonly members: Members
}, trigger: Handler.Trigger): Effect.fn.Return<Outcome> {
  const input = Handler.input(handler.form, MembersFile.describe(yield* members.self), trigger)
  const capture = { bytes: QueryChannel.maxResponseBytes, stderr: handler.form === "serf" }
  let output = ""
  const failure = yield* execute(handler.command, trigger._tag === "Query" ? { ...input, capture } : input, (text) => {
    output = text
  }).pipe(Effect.timeoutOrElse({ duration: limitMs, orElse: () => Effect.succeed(timeoutFailure(limitMs)) }))
  if (failure !== undefined) yield* logFailure(handler, Handler.eventOf(trigger), failure)
  return { failure, output }
})

/** Runs every handler that matches a query, and responds with the first non-empty output of a successful command. If
 * the query times out, commands that have not started are canceled. Running commands continue in `scope`, because a
 * timeout chosen by the query's sender must not kill a command partway through. */
const respond = Effect.fnUntraced(function*(
  workers: ReadonlyArray<Worker>,
  message: Backlog.Message,
  scope: Scope.Scope
): Effect.fn.Return<Schema.Json, QueryChannel.Problem> {
  const matching = workers.filter(({ handler }) => Feed.matches(handler.queries ?? [], { ...message, direct: false }))
  if (matching.length === 0) return yield* QueryChannel.noHandler
  const outcomes = yield* Effect.forEach(matching, ({ lock, run }) => {
    let hasStarted = false
    const command = lock.withPermits(1)(Effect.suspend(() => {
      hasStarted = true
      return run({ _tag: "Query", message })
    }))
    return Effect.acquireUseRelease(
      Effect.forkIn(command, scope),
      Fiber.join,
      (fiber) => hasStarted ? Effect.void : Fiber.interrupt(fiber)
    )
  }, { concurrency: "unbounded" })
  const response = outcomes.find(({ failure, output }) => failure === undefined && output !== "")
  if (response !== undefined) return response.output.replace(/\n$/, "")
  const failure = outcomes.find(({ failure }) => failure !== undefined)?.failure
  if (failure === undefined) return ""
  const lastLine = failure.output === undefined ? "" : ` (${failure.output})`
  return yield* QueryChannel.fail("failed", `the handler failed: ${failure.problem}${lastLine}`)
})

const serve = Effect.fnUntraced(
  function*({ backlog, handler, lock, run, wake }: Worker, state: { readonly ending: boolean }) {
    const runNext = lock.withPermits(1)(Effect.suspend(() => {
      const batch = state.ending ? undefined : Backlog.take(backlog)
      if (batch === undefined) return Effect.succeed(false)
      return Effect.as(run(batch._tag === "Message" ? batch : describe(batch.event, batch.members)), true)
    }))
    while (!state.ending) {
      yield* Queue.take(wake)
      const [next] = backlog.waiting.values()
      if (next !== undefined && "event" in next) yield* Effect.sleep(batchWindow)
      while (yield* runNext) yield* Effect.yieldNow // lets a waiting query take the lock
      yield* reportDropped(backlog, handler)
    }
  }
)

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
