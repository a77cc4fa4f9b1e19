/** Supervises a member's background work. A fiber that nothing joins ends silently on a defect, and takes its feature with
 * it. Here, the defect is logged and reported as a problem, and the work starts again.
 *
 * Names appear in `shoal doctor`, so they are noun phrases such as "alert delivery". */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Problems from "./Problems.ts"

const minBackoffMs = 1000
const maxBackoffMs = 30_000
/** A task that has run this long since its last failure has recovered. */
const recoveredMs = 300_000

export interface Options {
  /** Opens before each restart. A loop that closes a latch before each pass would otherwise skip the pass that failed. */
  readonly wake?: Latch.Latch
}

interface View {
  readonly role: "master" | "replica" | "worker"
}

type Fork<R> = Effect.Effect<Fiber.Fiber<void>, never, R | Scope.Scope>

/** Runs beside each attempt of a task, and fails the attempt if it dies. Simulations use it to inject defects. */
export const Fault = Context.Reference<(name: string) => Effect.Effect<never>>("shoal/cluster/Fault", {
  defaultValue: () => () => Effect.never
})

/** Leaves out the defect, because problems are sent to other nodes and to webhooks. */
const toProblem = (name: string): Problems.Report => ({
  check: "internal",
  subject: name,
  message: `the background task "${name}" failed unexpectedly and was restarted`,
  remedy: "This is a bug in Shoal. Report it with the stack trace from the node's log.",
  isWarning: true
})

/** Runs `task` until it succeeds or the caller is interrupted. Each attempt has its own scope and child fibers, so state
 * that must survive a restart belongs outside `task`. */
export const supervise = <R>(
  name: string,
  task: Effect.Effect<unknown, never, R>,
  { wake }: Options = {}
): Effect.Effect<void, never, Exclude<R, Scope.Scope>> =>
  Effect.flatMap(Fault, (fault) => {
    const key = `background/${name}`
    let failures = 0
    const recover = Effect.suspend(() => {
      if (failures === 0) return Effect.void
      failures = 0
      return Problems.resolve(key)
    })
    const attempts = Effect.gen(function*() {
      while (true) {
        const recovery = failures === 0 ? [] : [Effect.andThen(Effect.delay(recover, recoveredMs), Effect.never)]
        const exit = yield* Effect.exit(Effect.scoped(Effect.raceAllFirst([task, fault(name), ...recovery])))
        if (Exit.isSuccess(exit)) return
        const backoffMs = Math.min(maxBackoffMs, minBackoffMs * 2 ** failures++)
        const log = Effect.logError("a background task failed; restarting it", exit.cause)
        yield* Effect.annotateLogs(log, { task: name, backoffMs })
        yield* Problems.report(key, toProblem(name))
        yield* Effect.sleep(backoffMs)
        wake?.openUnsafe()
      }
    })
    return Effect.ensuring(attempts, recover)
  })

/** Supervises `task` until the scope closes. */
export const fork = <R>(name: string, task: Effect.Effect<unknown, never, R>, options?: Options): Fork<R> =>
  Effect.forkScoped(supervise(name, task, options))

/** Repeats `pass` while this node is the master. A pass that has begun finishes even if the node loses the role. */
export const onMaster = <R>(
  name: string,
  cluster: { readonly view: Effect.Effect<View>; readonly views: Stream.Stream<View> },
  pass: Effect.Effect<unknown, never, R>
): Fork<R> => {
  const isMaster = ({ role }: View): boolean => role === "master"
  const elected = Stream.runHead(Stream.concat(Stream.filter(cluster.views, isMaster), Stream.never))
  return fork(name, Effect.forever(Effect.flatMap(cluster.view, (view) => isMaster(view) ? pass : elected)))
}

/** Forks work that ends by itself and must not be repeated. A defect is only logged. */
export const once = <R>(name: string, task: Effect.Effect<unknown, never, R>): Fork<R> =>
  Effect.forkScoped(Effect.catchCause(Effect.asVoid(task), (cause) =>
    Cause.hasInterruptsOnly(cause)
      ? Effect.void
      : Effect.annotateLogs(Effect.logError("a background task failed", cause), { task: name })))
