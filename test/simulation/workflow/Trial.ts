/** Runs a generated program on Shoal's engine, with each fault in turn, and compares it with its oracle. */
import { Context, Effect, Layer, Logger, ManagedRuntime, Schema } from "effect"
import { Activity, DurableClock, DurableDeferred, Workflow, type WorkflowEngine } from "effect/workflow"
import { isDeepStrictEqual } from "node:util"
import * as Triggers from "../../../src/sdk/effect/Triggers.ts"
import * as Functions from "../../../src/sdk/Functions.ts"
import * as OwnDatabase from "../../../src/sdk/sql/OwnDatabase.ts"
import * as Execution from "../../../src/sdk/workflow/Execution.ts"
import { declare, start, statusOf, type World } from "../../sdk/workflow/World.ts"
import { Host } from "./Host.ts"
import * as Oracle from "./Oracle.ts"
import { type Act, generate, type Node, type Program, type Steps, toEffect } from "./Program.ts"

export type Fault =
  | { readonly type: "none" }
  /** One write or enqueue fails. */
  | { readonly type: "write"; readonly at: number; readonly applied: boolean }
  /** The instance stops during an activity. */
  | { readonly type: "crash"; readonly at: number }

export interface Played extends Oracle.Observed {
  /** Whether the program lasted until its fault. */
  readonly isReached: boolean
}

/** The side effects of a program's activities. One that is repeated after a crash ends at its original time. */
export class Effects {
  readonly started: Array<string> = []
  readonly ended: Array<string> = []
  onStart = (_count: number): void => {}
  readonly #tries = new Map<string, number>()
  readonly #ends = new Map<string, number>()

  /** Returns how long the try takes, and a function that ends it. */
  begin({ defects, failures, ms }: Act, path: string) {
    const tries = this.#tries.get(path) ?? 0
    const label = `${path}#${tries}`
    const endsAt = this.#ends.getOrInsert(label, Date.now() + ms)
    this.onStart(this.started.push(label))
    const end = () => {
      this.ended.push(label)
      this.#tries.set(path, tries + 1)
      return tries < defects ? "defect" : tries < defects + failures ? "failure" : "success"
    }
    return { ms: endsAt - Date.now(), end }
  }
}

/** One of the APIs for workflows. */
export interface Api {
  readonly name: string
  readonly generate: (seed: number) => Program
  readonly oracle: (program: Program) => Oracle.Observed | undefined | Promise<Oracle.Observed | undefined>
  readonly start: (program: Program, effects: Effects) => Promise<
    Pick<World, "advance" | "failStep" | "now" | "restart" | typeof Symbol.asyncDispose> & {
      /** Sends `start`, `cancel` or a signal. Returns whether that succeeded. */
      readonly send: (name: string) => Promise<boolean>
      readonly result: () => Promise<string>
    }
  >
}

export const settings = { limits: { timeoutMs: Oracle.timeoutMs } }

const Main = declare("Main")
const Child = declare("Child")
const outcomes = { success: Schema.String, error: Schema.String }
const signalOf = (name: string) => DurableDeferred.make(name, outcomes)

const toHandlers = ({ body }: Program, effects: Effects) => {
  const children = new Map<string, Node>()
  const steps: Steps<
    WorkflowEngine.WorkflowEngine | WorkflowEngine.WorkflowInstance | Effect.Services<typeof Effect.scope>
  > = {
    act: (node, path) =>
      Activity.make({
        ...outcomes,
        name: node.name,
        execute: Effect.suspend(() => {
          const { end, ms } = effects.begin(node, path)
          const exits = { success: Effect.succeed(path), failure: Effect.fail(path), defect: Effect.die("defect") }
          return Effect.flatMap(Effect.sleep(ms), (): Effect.Effect<string, string> => exits[end()])
        })
      }),
    retry: Activity.retry({ times: 2 }),
    sleep: (name, duration) => DurableClock.sleep({ name, duration }),
    signal: (name) => DurableDeferred.await(signalOf(name)),
    child: (node, id) => Effect.andThen(Effect.sync(() => children.set(id, node)), Child.execute({ id })),
    raceAll: (name, ...effects) => DurableDeferred.raceAll({ ...outcomes, name, effects }),
    undo: (step, undo) => Workflow.withCompensation(step, () => undo)
  }
  return Layer.merge(
    Main.toLayer(() => toEffect(body, steps, "")),
    Child.toLayer(({ id }) => toEffect(children.get(id) ?? body, steps, id))
  )
}

const inputOf = Effect.fnUntraced(function*(name: string) {
  if (name === "start") return yield* Main.execute({ id: "a" }, { discard: true })
  const executionId = yield* Main.executionId({ id: "a" })
  if (name === "cancel") return yield* Main.interrupt(executionId)
  const token = DurableDeferred.tokenFromExecutionId(signalOf(name), { workflow: Main, executionId })
  return yield* DurableDeferred.succeed(signalOf(name), { token, value: name })
})

const startOnHost: Api["start"] = async (program, effects) => {
  const host = new Host()
  const triggers: Triggers.Triggers["Service"] = new Map()
  const platform = {
    name: "app",
    server: "",
    kv: () => host.kv,
    sql: OwnDatabase.open,
    enqueue: host.enqueue,
    cancel: async () => null
  }
  const runtime = ManagedRuntime.make(
    toHandlers(program, effects).pipe(
      Layer.provideMerge(Functions.layerWorkflows("FLOWS")),
      Layer.provide([
        Layer.succeed(Functions.Platform, platform),
        Layer.succeed(Triggers.Triggers, triggers),
        Layer.succeed(Triggers.AppContext, Context.empty),
        Logger.layer([])
      ])
    )
  )
  await host.succeeds(runtime.context())
  host.handle = async ({ body, deadline, id: callId, signal }) => {
    const handled = Effect.all(triggers.values().map((handle) => handle({ text: Effect.succeed(body) } as never)))
    const call = { callId, deadline, base: "", client: undefined }
    const [response] = await runtime.runPromise(Effect.provideService(handled, Functions.Call, call), { signal })
    if (response?.status !== 204) throw new Error("the job failed")
  }
  return Object.assign(host, {
    send: (name: string) => host.succeeds(runtime.runPromise(inputOf(name))),
    result: () => {
      host.failStep(Infinity)
      return runtime.runPromise(Effect.map(statusOf(Main), String))
    }
  })
}

const startAsFunction: Api["start"] = async (program, effects) => {
  const world = await start(toHandlers(program, effects), settings)
  return {
    ...world,
    send: async (name) => await world.call(inputOf(name)) !== 500,
    result: async () => String(await world.status(Main))
  }
}

export const effect: Api = { name: "effect", generate, oracle: Oracle.run, start: startAsFunction }

export const apis: ReadonlyArray<Api> = [effect, { ...effect, name: "effect-fast", start: startOnHost }]

const play = async (api: Api, program: Program, fault: Fault): Promise<Played> => {
  const effects = new Effects()
  await using world = await api.start(program, effects)
  const beganAt = world.now()
  const write = fault.type === "write" ? world.failStep(fault.at, { applied: fault.applied, once: true }) : undefined
  let hasCrashed = false
  effects.onStart = (count) => {
    if (fault.type !== "crash" || count !== fault.at) return
    hasCrashed = true
    setTimeout(() => void world.restart("app"), 5000)
  }

  for (const { at, name } of [{ name: "start", at: 0 }, ...program.inputs]) {
    await world.advance(beganAt + at - world.now())
    // A caller that gets an error sends its request again.
    if (!await world.send(name)) await world.send(name)
  }
  await world.advance(Execution.retentionMs / 2)
  const isReached = write?.isReached ?? hasCrashed
  const started = hasCrashed ? [...new Set(effects.started)] : effects.started
  return { result: await world.result(), ended: effects.ended, started: started.toSorted(), isReached }
}

export interface Options {
  readonly api: Api
  readonly seed: number
  readonly faults: boolean
  readonly onRun?: (() => void) | undefined
}

/** Returns a description of the first difference. A program that depends on a tie is replaced. */
export const run = async ({ api, faults, onRun, seed }: Options): Promise<string | undefined> => {
  let program = api.generate(seed * 1000)
  let expected = await api.oracle(program)
  for (let variant = 1; expected === undefined; variant++) {
    program = api.generate(seed * 1000 + variant)
    expected = await api.oracle(program)
  }

  const series: ReadonlyArray<(at: number) => Fault> = [
    () => ({ type: "none" }),
    (at) => ({ type: "write", at, applied: (seed + at) % 2 === 0 }),
    (at) => ({ type: "crash", at })
  ]
  for (const faultAt of series.slice(0, faults ? 3 : 1)) {
    for (let at = 1, isReached = true; isReached; at++) {
      const { isReached: _, ...actual } = { isReached } = await play(api, program, faultAt(at))
      onRun?.()
      if (isDeepStrictEqual(actual, expected)) continue
      const details = JSON.stringify({ fault: faultAt(at), expected, actual, program })
      return `[agrees] replay with npm run sim -- workflow --api ${api.name} --from ${seed} --seeds 1: ${details}`
    }
  }
  return undefined
}
