/** The engine's only contact with the unstable parts of Effect's runtime. `Internals.test.ts` checks each assumption. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Scheduler } from "effect/Scheduler"
import type * as Scope from "effect/Scope"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import type { Work } from "../Journal.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>
type Instance = WorkflowInstance["Service"]

/** Effect 4.1 lacks the module of this reference, so an import would fail its users' builds. */
export const Supervisor = /* @__PURE__ */ Context.Reference<Fibers | undefined>("effect/Supervisor", {
  defaultValue: () => undefined
})

/** The `blockedOn` of a fiber that waits for the journal. */
const parked = {}

type Register<A> = (resume: (effect: Effect.Effect<A>) => void) => Effect.Effect<void> | void

/** Like `Effect.callback`, for a wait that only the journal ends. */
export const park = <A>(register: Register<A>): Effect.Effect<A> => {
  // Effect 4.1 does not declare the options.
  const callback: (register: Register<A>, options: { readonly blockedOn: object }) => Effect.Effect<A> = Effect.callback
  return callback(register, { blockedOn: parked })
}

/** Returns the fibers that a blocked one waits for, if that is all that it waits for. */
const fibersOf = (blockedOn: object): Iterable<unknown> | undefined => {
  if (blockedOn === parked || blockedOn === Effect.never) return []
  return blockedOn instanceof Set || Array.isArray(blockedOn)
    ? blockedOn
    : Fiber.isFiber(blockedOn)
    ? [blockedOn]
    : undefined
}

/** A supervisor that tells what some fibers are doing. */
export class Fibers {
  readonly #blocked = new Map<unknown, object | undefined>()
  /** Those that something other than the journal can wake. */
  readonly #outside = new Set<unknown>()
  readonly #onChange: () => void
  #live = 0
  #root: AnyFiber | undefined

  constructor(onChange: () => void) {
    this.#onChange = onChange
  }

  onStart(fiber?: AnyFiber): void {
    this.#root ??= fiber
    this.#live++
  }

  onEnd(): void {
    this.#live--
    this.#onChange()
  }

  onBlock(fiber: AnyFiber, blockedOn: object | undefined): void {
    this.#blocked.set(fiber, blockedOn)
    if (blockedOn === undefined || fibersOf(blockedOn) === undefined) this.#outside.add(fiber)
    this.#onChange()
  }

  onUnblock(fiber: AnyFiber): void {
    this.#blocked.delete(fiber)
    this.#outside.delete(fiber)
  }

  /** Counts a scheduler's tasks as work. A queue or a latch wakes its fibers in one. */
  follow(scheduler: Scheduler): Scheduler {
    const makeDispatcher: Scheduler["makeDispatcher"] = () => {
      const dispatcher = scheduler.makeDispatcher()
      const scheduleTask: typeof dispatcher.scheduleTask = (task, priority) => {
        this.onStart()
        dispatcher.scheduleTask(() => {
          this.onEnd()
          task()
        }, priority)
      }
      return { scheduleTask, flush: () => dispatcher.flush() }
    }
    return {
      executionMode: scheduler.executionMode,
      shouldYield: (fiber) => scheduler.shouldYield(fiber),
      makeDispatcher
    }
  }

  /** Work is `external` only if the first fiber waits for it. */
  work(): Work | undefined {
    if (this.#live > this.#blocked.size) return "computing"
    if (this.#outside.size === 0) return undefined

    const awaited = new Set<unknown>([this.#root])
    for (const fiber of awaited) {
      const blockedOn = this.#blocked.get(fiber)
      if (blockedOn === undefined && this.#outside.has(fiber)) return "external"
      for (const each of (blockedOn && fibersOf(blockedOn)) ?? []) awaited.add(each)
    }
    return "background"
  }
}

export const countFinalizers = ({ state }: Scope.Scope): number =>
  state._tag === "Open" ? state.finalizers?.size ?? 1 : 0

/** Makes Effect run the compensations of a failure, although the workflow would otherwise suspend. */
export const beginEnding = (instance: Instance): void => {
  instance.interrupted = true
  instance.suspended = false
}

/** Closes an instance's scope as that of an abandoned run, which releases its resources but skips its compensations. */
export const abandon = ({ executionId, scope, workflow }: Instance): Effect.Effect<unknown> => {
  const abandoned = { ...WorkflowInstance.initial(workflow, executionId, { scope }), abandoned: true }
  return Effect.exit(Effect.provideService(Workflow.intoResult(Effect.interrupt), WorkflowInstance, abandoned))
}
