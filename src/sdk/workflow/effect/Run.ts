/** Connects the fibers of one run to its journal. A step or a wait blocks only its own fiber.
 *
 * A failure of the platform must never become the workflow's result, or run its compensations. It therefore does not
 * fail a step. It stops the journal, and the run is then abandoned. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Schema from "effect/Schema"
import type { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import * as History from "../History.ts"
import { Journal, type Verdict } from "../Journal.ts"
import { Abandoned, type Ledger } from "../Ledger.ts"
import type { Demand, Request } from "../Requests.ts"
import * as Internals from "./Internals.ts"

type Instance = WorkflowInstance["Service"]

/** The body, or one try of an activity. */
export interface Frame {
  readonly run: Run
  readonly counter: History.Counter
  readonly within?: Request | undefined
}

/** The fields of a step's entry, the reason to end the run without one, or nothing after an interruption. */
export type Done = Parameters<Journal["finish"]>[1] | { readonly stop: Verdict | Error } | undefined

export const CurrentFrame = /* @__PURE__ */ Context.Reference<Frame | undefined>("shoal/functions/CurrentFrame", {
  defaultValue: () => undefined
})

export class Run {
  readonly journal: Journal
  readonly instance: Instance
  readonly bodyFibers: Internals.Fibers = new Internals.Fibers(() => this.journal.wake())
  /** The instances whose scopes may have compensations. */
  readonly instances: Set<Instance> = new Set()
  /** The fiber that ends with the workflow. */
  root: Fiber.Fiber<unknown, unknown> | undefined
  /** The fibers of each running step. Those that outlive it no longer count. */
  readonly #steps = new Set<Internals.Fibers>()
  /** The services that the body replaces, for its steps. */
  readonly #real: Context.Context<never>
  /** Interrupt the parked fibers, some of which are uninterruptible. */
  readonly #parked = new Set<() => void>()

  constructor(ledger: Ledger, instance: Instance, real: Context.Context<never>, unwind: () => void) {
    this.instance = instance
    this.#real = real
    this.instances.add(instance)
    this.journal = new Journal(ledger, {
      work: () =>
        this.bodyFibers.work() ?? (this.#steps.values().some((each) => each.work()) ? "background" : undefined),
      hasActiveStep: () => this.#steps.values().some((each) => (each.work() ?? "background") !== "background"),
      undoCount: () => Internals.countFinalizers(instance.scope),
      unwind
    })
  }

  /** Blocks the fiber until `register` resumes it. Once the run has ended, it interrupts the fiber instead. */
  park<A>(register: (resume: (value: A) => void) => Effect.Effect<void>): Effect.Effect<A> {
    return Internals.park<A>((resume) => {
      if (this.journal.isClosed) return resume(Effect.interrupt)

      const cancel = register((value) => {
        this.#parked.delete(abort)
        resume(Effect.succeed(value))
      })
      const abort = (): void => resume(Effect.andThen(cancel, Effect.interrupt))
      this.#parked.add(abort)
      return Effect.andThen(Effect.sync(() => this.#parked.delete(abort)), cancel)
    })
  }

  /** Numbers a name within the fiber's frame. */
  name(name: History.Name): Effect.Effect<History.Name> {
    return CurrentFrame.useSync((frame) => {
      const parent = frame?.within && History.idOf({ ...frame.within.name, retries: 0 })
      return frame?.counter.next({ ...name, parent }) ?? name
    })
  }

  wait(name: string, demand: Pick<Demand, "deadline" | "findSignal">): Effect.Effect<History.Entry> {
    return Effect.flatMap(
      this.name({ kind: "wait", name }),
      (name) =>
        CurrentFrame.use((frame) =>
          this.park((resolve) => {
            const request = this.journal.request({ ...demand, name, within: frame?.within, resolve })
            return Effect.sync(() => this.journal.withdraw(request))
          })
        )
    )
  }

  /** Returns a step's entry. Without one, `work` runs first, in a fiber of its own and with the real services. It
   * is uninterruptible by default, so that what has happened is recorded. */
  step<R>(name: History.Name, work: Effect.Effect<Done, never, R>): Effect.Effect<History.Entry, never, R> {
    return Effect.contextWith((context: Context.Context<R>) =>
      this.park((resolve) => {
        let fiber: Fiber.Fiber<void> | undefined
        let isInterrupted = false
        const finish = (done: Done): void => {
          if (done === undefined) return
          if (!("stop" in done)) this.journal.finish(request, done)
          else if (!isInterrupted) this.journal.stop(done.stop, request)
        }
        const begin = (): void => {
          const frame = { run: this, counter: new History.Counter(), within: request }
          const fibers = new Internals.Fibers(this.journal.wake)
          const own = Context.merge(context, this.#real).pipe(
            Context.add(CurrentFrame, frame),
            Context.add(Internals.Supervisor, fibers)
          )
          this.#steps.add(fibers)
          fiber = Effect.runForkWith(own)(Effect.map(work, finish), { uninterruptible: true })
          fiber.addObserver(() => this.#steps.delete(fibers))
        }
        const request = this.journal.request({
          name,
          within: Context.get(context, CurrentFrame)?.within,
          begin,
          resolve
        })
        const interrupt = Effect.suspend(() => {
          isInterrupted = true
          return fiber === undefined ? Effect.void : Fiber.interrupt(fiber)
        })
        return Effect.andThen(interrupt, Effect.sync(() => this.journal.withdraw(request)))
      })
    )
  }

  /** Stops the run from inside. The body never continues, so it cannot catch anything. */
  halt(reason: Verdict | Error): Effect.Effect<never> {
    return CurrentFrame.use((frame) =>
      this.park<never>(() => {
        this.journal.stop(reason, frame?.within)
        return Effect.void
      })
    )
  }

  /** Stops the run if its code cannot read what an earlier version has stored. A rollback then lets it continue. */
  decode<A>(subject: string, decoded: Effect.Effect<A, Schema.SchemaError>): Effect.Effect<A> {
    const message = `${subject} does not match its schema: deploy a version that can read it`
    return Effect.catch(decoded, (cause) => this.halt(new Abandoned(message, { cause })))
  }

  /** Ends the fibers of a run whose journal has closed, without their compensations. */
  close(): void {
    if (this.root === undefined || this.root.pollUnsafe() !== undefined) return
    for (const instance of this.instances) Effect.runFork(Internals.abandon(instance))
    this.root.interruptUnsafe()
    for (const abort of this.#parked) abort()
  }
}
