/** The control plane's side of `TaskLink`, and the state of the tasks on this node. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import { maxGraceMs } from "../functions/Lifecycle.ts"
import type * as Link from "../functions/protocol/Link.ts"
import * as TaskLink from "../functions/protocol/TaskLink.ts"
import type { Copy, Restarted, Status } from "./TaskStatus.ts"

type Event = Exclude<TaskLink.Event, { readonly _tag: "Ended" }>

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
  readonly #open = new Map<number, (event: TaskLink.Event) => void>()
  #port: Link.ControlPort | undefined
  #last = 0

  receive({ body, task }: TaskLink.Message<TaskLink.Event>): void {
    this.#open.get(task)?.(body)
  }

  /** Uses a gateway until the scope closes. All tasks then end, because their exits would no longer be reported. */
  connect(port: Link.ControlPort): Effect.Effect<void, never, Scope.Scope> {
    this.#port = port
    return Effect.addFinalizer(() =>
      Effect.sync(() => {
        this.#port = undefined
        for (const receive of this.#open.values()) receive({ _tag: "Ended", exit: TaskLink.failed("lost its node") })
      })
    )
  }

  status(name: string): Status {
    const copies = [...this.copies].filter(([, owner]) => owner === name).map(([copy]) => ({ ...copy }))
    return { copies, claim: this.claims.get(name) }
  }

  /** Runs a task to its end. Interruption stops the task and waits for it to exit. */
  run(request: TaskLink.Request, onEvent: (event: Event) => Effect.Effect<void>): Effect.Effect<TaskLink.Exit> {
    return Effect.flatMap(Queue.unbounded<TaskLink.Event>(), (events) => {
      const [port, task, ended] = [this.#port, ++this.#last, Deferred.makeUnsafe<void>()]
      if (port === undefined) return Effect.succeed(TaskLink.failed("could not start: the node is not serving calls"))
      const post = (body: TaskLink.Request) => Effect.sync(() => port.post({ _tag: "Task", task, body }))
      this.#open.set(task, (event) => {
        Queue.offerUnsafe(events, event)
        if (event._tag !== "Ended") return
        this.#open.delete(task)
        Deferred.doneUnsafe(ended, Exit.void)
      })
      return Effect.gen(function*() {
        yield* post(request)
        while (true) {
          const event = yield* Queue.take(events)
          if (event._tag === "Ended") return event.exit
          yield* onEvent(event)
          if (event._tag === "Output") yield* post({ _tag: "Read" })
        }
      }).pipe(
        Effect.onInterrupt(() =>
          Effect.andThen(post({ _tag: "Stop" }), Effect.timeoutOption(Deferred.await(ended), stopMs))
        )
      )
    })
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
