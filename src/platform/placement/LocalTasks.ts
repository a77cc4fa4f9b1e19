/** The control plane's side of `TaskLink`, and the state of the tasks on this node. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import { maxGraceMs } from "../../contract/Lifecycle.ts"
import type { GatewayLink } from "../../contract/LinkApi.ts"
import * as TaskLink from "../../contract/protocol/TaskLink.ts"
import type { Copy, Restarted, Status } from "./TaskStatus.ts"

/** An event with the function that acknowledges it, or the end of the task. */
type Update = readonly [TaskLink.Event, () => void] | TaskLink.Exit

const lost = TaskLink.failed("lost its node")

/** How long to wait for a stopped task. It exceeds every grace period, and applies only if the gateway hangs. */
const stopMs = maxGraceMs + 30_000

export class LocalTasks {
  /** Maps each copy on this node to the name of its function. */
  readonly copies = new Map<Copy, string>()
  readonly claims = new Map<string, NonNullable<Status["claim"]>>()
  /** Set once this node has seen a function with background processes. */
  background: {
    readonly restart: (name: string) => Effect.Effect<Omit<Restarted, "instances">>
    readonly stop: Effect.Effect<void>
  } | undefined
  /** The callbacks that end the running tasks. */
  readonly #running = new Set<() => void>()
  #link: GatewayLink | undefined

  /** Uses a gateway until the scope closes. All tasks then end, because their exits would no longer be reported. */
  connect(link: GatewayLink): Effect.Effect<void, never, Scope.Scope> {
    this.#link = link
    return Effect.addFinalizer(() =>
      Effect.sync(() => {
        this.#link = undefined
        for (const end of this.#running) end()
      })
    )
  }

  status(name: string): Status {
    const copies = [...this.copies].filter(([, owner]) => owner === name).map(([copy]) => ({ ...copy }))
    return { copies, claim: this.claims.get(name) }
  }

  /** Runs a task to its end. Interruption stops the task and waits for it to exit. */
  run(
    request: TaskLink.Request,
    onEvent: (event: TaskLink.Event) => Effect.Effect<void>
  ): Effect.Effect<TaskLink.Exit> {
    return Effect.flatMap(Queue.unbounded<Update>(), (updates) => {
      const link = this.#link
      const ended = Deferred.makeUnsafe<void>()
      if (link === undefined) return Effect.succeed(TaskLink.failed("could not start: the node is not serving calls"))
      const end = (exit = lost): void => {
        this.#running.delete(end)
        Queue.offerUnsafe(updates, exit)
        Deferred.doneUnsafe(ended, Exit.void)
      }
      this.#running.add(end)
      const call = link.request("task", request, { onChunk: (...chunk) => Queue.offerUnsafe(updates, chunk) }, end)
      return Effect.gen(function*() {
        while (true) {
          const update = yield* Queue.take(updates)
          if ("kind" in update) return update
          const [event, acknowledge] = update
          yield* onEvent(event)
          acknowledge()
        }
      }).pipe(
        Effect.onInterrupt(() =>
          Effect.andThen(Effect.sync(call.stop), Effect.timeoutOption(Deferred.await(ended), stopMs))
        )
      )
    })
  }

  write(input: TaskLink.Input): Effect.Effect<boolean> {
    return Effect.map(Effect.promise(() => Promise.resolve(this.#link?.ask("taskInput", input))), Boolean)
  }

  /** Replaces a function's instances on this node, and then its background processes. */
  restart(name: string): Effect.Effect<Restarted> {
    return Effect.gen({ self: this }, function*() {
      let instances = 0
      const { code, message } = yield* this.run({ _tag: "Replace", name }, () => Effect.sync(() => void instances++))
      if (code !== 0) return { instances, processes: 0, error: message }
      return { instances, processes: 0, ...(this.background && (yield* this.background.restart(name))) }
    })
  }
}
