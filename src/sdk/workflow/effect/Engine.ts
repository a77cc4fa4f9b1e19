/** Effect's `WorkflowEngine` on one key-value binding and the job queue. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { identity } from "effect/Function"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Tracer from "effect/Tracer"
import * as Version from "effect/Version"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import * as WorkflowEngine from "effect/workflow/WorkflowEngine"
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import * as RouterLink from "../../../contract/protocol/RouterLink.ts"
import * as WorkflowJob from "../../../contract/protocol/WorkflowJob.ts"
import { Call } from "../../effect/Call.ts"
import * as Defaults from "../../effect/Defaults.ts"
import { Platform } from "../../effect/Platform.ts"
import { CurrentTransaction } from "../../effect/Transactions.ts"
import * as Triggers from "../../effect/Triggers.ts"
import { KvError } from "../../kv/KvError.ts"
import { isOwnedBy } from "../../kv/TransactionOwner.ts"
import * as Delivery from "../Delivery.ts"
import type * as Execution from "../Execution.ts"
import * as ExecutionKey from "../ExecutionKey.ts"
import { checkAddress, Executions } from "../Executions.ts"
import * as Inline from "../Inline.ts"
import { inMemoryMs, watchAfterMs } from "../Journal.ts"
import { Abandoned } from "../Ledger.ts"
import * as Messages from "../Messages.ts"
import { LimitError, parse } from "../Records.ts"
import { isValidName } from "../WorkflowKeys.ts"
import * as Outcomes from "./Outcomes.ts"
import * as Replay from "./Replay.ts"
import { CurrentFrame, type Run } from "./Run.ts"
import * as Steps from "./Steps.ts"

type Result = Workflow.Result<unknown, unknown>
type Handlers = Map<string, Replay.Handler>

const drainingPauseMs = 250

const withRun = <A, R>(use: (run: Run) => Effect.Effect<A, never, R>): Effect.Effect<A, never, R> =>
  CurrentFrame.use((frame) =>
    frame === undefined ? Effect.die(new Error("this step must run inside a workflow")) : use(frame.run)
  )

/** A route that does not catch the error responds with its message. */
const toRespondable = (error: unknown): unknown => {
  if (!(error instanceof LimitError)) return error
  const respond = () => HttpServerResponse.json({ reason: "workflow-limit", message: error.message }, { status: 413 })
  return Object.assign(error, { [HttpServerRespondable.symbol]: respond })
}

/** Effect's interface has no errors, so outside a workflow, a failure is a defect. */
const attempt = <A>(operation: () => Promise<A>): Effect.Effect<A> =>
  Effect.promise(() => operation().catch((error: unknown) => Promise.reject(toRespondable(error))))

/** Reads or changes another execution. A workflow records that under `name`, so a replay does not repeat it. */
const perform = <A>(name: string, operation: () => Promise<A>): Effect.Effect<A> =>
  CurrentFrame.use((frame) => frame === undefined ? attempt(operation) : Steps.perform(frame.run, name, operation))

const addressOf = (workflow: string, id: string): Execution.Address => {
  checkAddress({ workflow, id })
  return { workflow, id }
}

/** The part of an execution that is visible to callers. */
type Status = Partial<Pick<Execution.Execution, "cause" | "state">> & {
  readonly result?: Execution.Outcome | undefined
}

const statusOf = async (executions: Executions, execution: Execution.Execution | undefined): Promise<Status> =>
  execution === undefined
    ? {}
    : { state: execution.state, cause: execution.cause, result: (await executions.readEnding(execution))?.result }

const toResult = (
  workflow: Workflow.Any,
  { cause: outcome, result, state }: Status
): Effect.Effect<Option.Option<Result>> => {
  if (result !== undefined) {
    const decoded = Effect.orDie(Outcomes.decodeResult(workflow, result))
    return Effect.map(decoded, (exit) => Option.some(new Workflow.Complete({ exit })))
  }

  if (state === "waiting") return Effect.succeedSome(new Workflow.Suspended({}))
  if (state !== "suspended") return Effect.succeedNone
  const exit = outcome && Outcomes.toExit(outcome)
  const cause = exit !== undefined && Exit.isFailure(exit) ? exit.cause as Workflow.Suspended["cause"] : undefined
  return Effect.succeedSome(new Workflow.Suspended({ failed: true, cause }))
}

/** Watches an execution until it is `isWanted`, or until it has expired. A call may outlast a drain, so this does too. */
const awaitState = /* @__PURE__ */ Effect.fnUntraced(function*(
  executions: Executions,
  address: Execution.Address,
  isWanted: (execution: Execution.Execution) => boolean
) {
  const signal = yield* Effect.abortSignal
  const follow = async (): Promise<Option.Option<Execution.Execution>> => {
    for await (const text of executions.kv.watch(executions.keys.execution(address), { signal })) {
      // The watch may be behind the read that found the execution.
      const execution = parse(text) ?? await executions.confirm(address)
      if (execution === undefined) throw new Error(`the execution ${address.id} has been deleted`)
      if (isWanted(execution)) return Option.some(execution)
    }
    return Option.none()
  }

  while (true) {
    const found = yield* Effect.promise(follow)
    if (Option.isSome(found)) return found.value
    yield* Effect.sleep(drainingPauseMs)
  }
}, Effect.scoped)

/** A watch costs more than a short workflow's step, so it begins only if an inline run does not end soon. */
const awaitBriefly = <A>(concluded: Promise<A>): Effect.Effect<A | undefined> =>
  Effect.timeoutOrElse(Effect.promise(() => concluded), { duration: watchAfterMs, orElse: () => Effect.undefined })

const execute = /* @__PURE__ */ Effect.fnUntraced(function*(
  executions: Executions,
  workflow: Workflow.Any,
  options: Parameters<WorkflowEngine.Encoded["execute"]>[1]
): Effect.fn.Return<Result | undefined> {
  const address = addressOf(workflow._tag, options.executionId)
  const encoded = yield* Effect.orDie(Schema.encodeEffect(Outcomes.codecsOf(workflow).payload)(options.payload))
  const payload = JSON.stringify(encoded)
  const key = ExecutionKey.toStored(address, String(workflow.idempotencyKey(options.payload)))
  const { detached, discard, parent } = options
  const transaction = yield* CurrentTransaction
  if (transaction !== undefined) {
    if (!discard) transaction.refuse("a transaction cannot wait for a workflow: pass { discard: true }")
    if (!isOwnedBy(transaction.tx, executions.kv)) {
      transaction.refuse(`a transaction on ${transaction.binding} can start only the workflows of that binding`)
    }
    return yield* Effect.as(attempt(() => executions.startIn(transaction.tx, { address, payload, key })), undefined)
  }
  if (parent !== undefined) {
    const child = { workflow, address, payload, key, isAwaited: !discard, isDetached: detached === true }
    return yield* withRun((run) => Steps.runChild(run, child))
  }

  const { concluded, execution: started } = yield* attempt(() => executions.start(address, payload, { key }))
  if (discard) return undefined

  // Effect asks again on a schedule after each suspension, so only a workflow with its own schedule hears of one.
  const hasSchedule = Reflect.get(workflow, "suspendedRetrySchedule") !== undefined
  const isWanted = ({ end, state }: Execution.Execution): boolean =>
    end !== undefined || (hasSchedule && state !== "running")
  const latest = concluded === undefined ? started : yield* awaitBriefly(concluded)
  const execution = latest !== undefined && isWanted(latest) ? latest : yield* awaitState(executions, address, isWanted)
  const status = yield* attempt(() => statusOf(executions, execution))
  return Option.getOrElse(yield* toResult(workflow, status), () => new Workflow.Suspended({}))
})

const makeBareEngine = (executions: Executions, register: WorkflowEngine.Encoded["register"]) => {
  const change =
    (verb: string, use: (address: Execution.Address) => Promise<void>) => ({ _tag }: Workflow.Any, id: string) =>
      Effect.flatMap(
        Effect.sync(() => addressOf(_tag, id)),
        (address) => perform(`${verb} ${_tag}/${id}`, () => use(address))
      )

  return WorkflowEngine.makeUnsafe({
    register,
    execute: ((workflow, options) => execute(executions, workflow, options)) as WorkflowEngine.Encoded["execute"],
    poll: (workflow, id) =>
      Effect.suspend(() => {
        // The ID may come from a URL.
        if (!isValidName(id)) return Effect.succeedNone
        const read = async () => statusOf(executions, await executions.readResult(addressOf(workflow._tag, id)))
        return Effect.flatMap(perform(`poll ${workflow._tag}/${id}`, read), (status) => toResult(workflow, status))
      }),
    awaitComplete: ({ _tag }, id) =>
      Effect.asVoid(awaitState(executions, { workflow: _tag, id }, ({ end }) => end !== undefined)),
    interrupt: change("interrupt", (address) => executions.interrupt(address, "safe")),
    interruptUnsafe: change("stop", (address) => executions.interrupt(address, "unsafe")),
    resume: change("resume", (address) => executions.send({ ...address, event: { _tag: "Resume" } })),
    activityExecute: (activity, attempt) => withRun((run) => Steps.runActivity(run, activity, attempt)),
    deferredResult: (deferred) => withRun((run) => Steps.awaitDeferred(run, deferred)),
    scheduleClock: (_, { clock }) => Effect.sync(() => Steps.addClock(clock)),
    deferredDone: ({ deferredName: name, executionId: id, exit, workflowName: workflow }) =>
      Effect.suspend(() => {
        if (Steps.isRace(name)) return Effect.void
        const event = { _tag: "Signal", name, outcome: Outcomes.fromExit(exit, identity) } as const
        const message = { ...addressOf(workflow, id), event }
        return perform(`${workflow}/${id}/${name}`, () => executions.send(message))
      })
  })
}

/** Effect links a child's interruption to its parent's with a finalizer, which misses the children of races and
 * activities, and hits those of compensations. It gets a scope that never closes, and `Replay` interrupts them. */
const makeEngine = (
  executions: Executions,
  register: WorkflowEngine.Encoded["register"]
): WorkflowEngine.WorkflowEngine["Service"] => {
  const engine = makeBareEngine(executions, register)
  return {
    ...engine,
    execute: (workflow, options) => Scope.provide(engine.execute(workflow, options), Scope.makeUnsafe())
  }
}

/** `context` has the services of the call. */
const makeReplay = (handlers: Handlers, context: Context.Context<never>): Delivery.Job["replay"] => (ledger) => {
  const { workflow } = ledger.options.address
  const handler = handlers.get(workflow)
  if (handler !== undefined) return Replay.run(handler, ledger, Context.merge(context, handler.services))
  throw new Abandoned(
    `the live version has no handler for ${workflow}: deploy one with its toLayer(), or cancel with --force`
  )
}

const layerDelivery = (executions: Executions, handlers: Handlers): Layer.Layer<never, never, Triggers.Triggers> =>
  Triggers.layer(
    Triggers.jobKey(WorkflowJob.name),
    Effect.fnUntraced(function*(request) {
      const message = Messages.decode(yield* Effect.orDie(request.text))
      const { callId: id, deadline } = yield* Call
      const replay = makeReplay(handlers, yield* Effect.context())
      yield* Effect.promise((signal) => Delivery.handle({ executions, message, id, deadline, signal, replay }))
      return HttpServerResponse.empty({ headers: { [WorkflowJob.handledHeader]: "1" } })
    })
  )

/** An inline run gets the services that a job would, and none of its caller's, which may belong to one request. */
const makeStartInline = /* @__PURE__ */ Effect.fnUntraced(function*(handlers: Handlers) {
  const findAppContext = yield* Triggers.AppContext
  const own = Defaults.omit(Context.omit(Scope.Scope, Tracer.ParentSpan)(yield* Effect.context()))
  let shared: Context.Context<never> | undefined
  return Inline.make((workflow) => {
    const app = findAppContext()
    if (app === undefined || !handlers.has(workflow)) return undefined
    shared ??= Context.merge(app, own)
    const context = shared
    return (call) => makeReplay(handlers, Context.add(context, Call, call))
  })
})

const makeRegister = (
  executions: Executions,
  handlers: Handlers,
  engine: () => WorkflowEngine.WorkflowEngine["Service"]
): WorkflowEngine.Encoded["register"] => {
  const instance: RouterLink.Instance | undefined = Reflect.get(process, RouterLink.instance)?.()
  // Effect 4.1 lacks this reference, so a static access would fail its users' builds.
  const threshold: Context.Reference<Duration.Duration> = Reflect.get(DurableClock, "InMemoryThreshold")

  return Effect.fnUntraced(function*(workflow, execute) {
    const name = addressOf(workflow._tag, "id").workflow
    if (handlers.has(name)) return yield* Effect.die(new Error(`the workflow ${name} has two handlers: remove one`))

    const body: Replay.Handler["body"] = (payload, id) =>
      execute(payload, id).pipe(
        Effect.provideService(WorkflowEngine.WorkflowEngine, engine()),
        // Effect's default of a minute would outlast a call.
        Effect.provideService(threshold, Duration.millis(inMemoryMs))
      )
    const services = Defaults.omit(Context.omit(Scope.Scope, Tracer.ParentSpan)(yield* Effect.context()))
    handlers.set(name, { workflow, body, services })

    const version = instance?.version
    if (version === undefined) return
    yield* Effect.promise(() => Delivery.register(executions, version, name))
  })
}

/** A mistake in the function's settings fails its start, and so its deploy. */
const checkBinding = ({ keys, kv }: Executions): Effect.Effect<void> =>
  Effect.tryPromise(() => kv.transaction((tx) => tx.get(keys.handlers))).pipe(
    Effect.timeoutOption(Delivery.startupMs),
    Effect.asVoid,
    Effect.catch(({ cause }) =>
      cause instanceof KvError && (cause.code === "invalid" || cause.code === "unbound")
        ? Effect.die(new Error(`Functions.layerWorkflows cannot use its binding: ${cause.message}`))
        : Effect.logDebug("cannot reach the workflows' store", cause)
    )
  )

const findProblem = ({ name }: Platform["Service"]): string | undefined => {
  const version = Version.getCurrentVersion()
  if (version.localeCompare("4.2.2", "en", { numeric: true }) < 0) {
    return `Effect 4.2.2 or later, not ${version}: update effect`
  }
  return name === undefined ? "a function to run the workflows: provide Functions.layerAs" : undefined
}

export const layer = (binding: string): Layer.Layer<WorkflowEngine.WorkflowEngine, never, Platform> =>
  Layer.effect(WorkflowEngine.WorkflowEngine)(Effect.gen(function*() {
    const platform = yield* Platform
    const kv = platform.kv(binding)
    const problem = findProblem(platform)
    if (problem !== undefined) return yield* Effect.die(new Error(`Functions.layerWorkflows needs ${problem}`))

    const clock = yield* Clock.Clock
    const now = (): number => Math.floor(clock.currentTimeMillisUnsafe())
    const triggers = yield* Effect.serviceOption(Triggers.Triggers)
    const handlers: Handlers = new Map()
    const executions = new Executions({
      name: platform.name ?? "",
      kv,
      // A host app's variables are not those of the function that it acts as.
      namespace: Option.isSome(triggers) ? KvNames.findNamespace(process.env, binding) : undefined,
      enqueue: platform.enqueue,
      cancel: platform.cancel,
      now,
      startInline: yield* makeStartInline(handlers)
    })
    if (Option.isNone(triggers)) {
      const advice = "needs Functions.run. A host app or a test can start and signal the workflows of a function"
      return makeEngine(executions, ({ _tag }) => Effect.die(new Error(`${_tag}.toLayer() ${advice}`)))
    }

    yield* checkBinding(executions)
    yield* Layer.build(
      Layer.provide(layerDelivery(executions, handlers), Layer.succeed(Triggers.Triggers, triggers.value))
    )
    const engine: WorkflowEngine.WorkflowEngine["Service"] = makeEngine(
      executions,
      makeRegister(executions, handlers, () => engine)
    )
    return engine
  }))
