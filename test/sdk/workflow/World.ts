/** Runs workflows as a function in virtual time, and records their activities. */
import { Cause, Effect, Exit, Layer, Option, Schema, Version } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { Activity, DurableDeferred, Workflow, type WorkflowEngine } from "effect/workflow"
import * as Functions from "../../../src/sdk/Functions.ts"
import type { Transactional } from "../../../src/sdk/kv/Namespace.ts"
import { Executions } from "../../../src/sdk/workflow/Executions.ts"
import * as Overview from "../../../src/sdk/workflow/Overview.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"

export type Handlers = Layer.Layer<never, never, WorkflowEngine.WorkflowEngine | Functions.Platform>

/** The tests also run on the oldest supported Effect, which has an earlier engine interface. */
export const isSupported = Version.getCurrentVersion() !== "4.1.0"

export const day = 86_400_000

export const describeResult = (result: Option.Option<Workflow.Result<unknown, unknown>>): unknown => {
  if (Option.isNone(result)) return "running"
  if (result.value._tag === "Suspended") return result.value.failed === true ? "suspended" : "waiting"

  const { exit } = result.value
  if (Exit.isSuccess(exit)) return exit.value
  return Cause.hasInterruptsOnly(exit.cause) ? "interrupted" : `failed: ${String(Cause.squash(exit.cause))}`
}

export class Recorder {
  readonly events: Array<string> = []
  /** Runs inside each activity, after it has been recorded here. */
  during: (name: string) => Effect.Effect<unknown> = () => Effect.void

  readonly note = (name: string): Effect.Effect<void> =>
    Effect.suspend(() => {
      this.events.push(name)
      return Effect.asVoid(this.during(name))
    })

  readonly act = (name: string) => Activity.make({ name, execute: this.note(name) })
}

interface Latency {
  readonly transaction?: number | (() => number)
  readonly list?: number
  /** Whether the first watch finds no value, as it does if the primary has yet to apply the key's first write. */
  readonly isWatchBehind?: boolean
}

/** The store of `TestFunctions` answers before any other fiber gets its turn, which a node's does not. */
const layerLatency = ({ isWatchBehind = false, list = 0, transaction: ms = 0 }: Latency) =>
  Layer.effect(Functions.Platform)(Functions.Platform.useSync((platform) => ({
    ...platform,
    kv: (binding) => {
      const kv = platform.kv(binding) as Transactional
      const transaction: Transactional["transaction"] = (job) =>
        new Promise((resolve) => setTimeout(resolve, typeof ms === "number" ? ms : ms())).then(() =>
          kv.transaction(job)
        )
      const slowList = async (options: never) => {
        if (list > 0) await new Promise((resolve) => setTimeout(resolve, list))
        return kv.list(options)
      }
      async function* lateWatch(key: string, options: never) {
        yield null
        yield* kv.watch(key, options)
      }
      const lateWatches = isWatchBehind ? [lateWatch] : []
      const watch = (key: string, options: never) => lateWatches.pop()?.(key, options) ?? kv.watch(key, options)
      return {
        ...kv,
        watch: watch as Transactional["watch"],
        list: slowList as Transactional["list"],
        ...ms !== 0 && { transaction }
      }
    }
  })))

export const start = async (handlers: Handlers, settings: object = {}, latency: Latency = {}) => {
  const calls: Array<Effect.Effect<unknown, string, WorkflowEngine.WorkflowEngine>> = []
  const route = HttpRouter.add(
    "GET",
    "/:index",
    Effect.flatMap(
      HttpRouter.params,
      ({ index }) =>
        Effect.map(calls[Number(index)] ?? Effect.void, (result) => HttpServerResponse.jsonUnsafe(result ?? null))
    )
  )
  const appOf = (own: Handlers) =>
    Functions.run(
      Layer.provideMerge(
        Layer.merge(own, route),
        Layer.provide(Functions.layerWorkflows("FLOWS"), layerLatency(latency))
      )
    )
  const app = { handler: appOf(handlers), kv: ["FLOWS"], ...settings }
  const functions = await TestFunctions.start({ app }, { silent: true })

  /** Runs an effect in a call of the function, and returns its result or the status of its failure. */
  const call = async (effect: typeof calls[number]): Promise<unknown> => {
    const response = await functions.fetch(`app/${calls.push(effect) - 1}`)
    return response.ok ? response.json() : response.status
  }
  const kv = functions.kv("FLOWS")
  const executions = new Executions({ name: "app", kv, enqueue: functions.enqueue, now: functions.now })
  return {
    ...functions,
    call,
    executions,
    counts: async () => (await Overview.count(executions)).filter(({ count }) => count > 0),
    deploy: (next: Handlers) => functions.restart("app", appOf(next)),
    status: (workflow: Pollable, id = "a") => call(statusOf(workflow, id)),
    /** Lists the keys, except for the counts. */
    keys: async () => (await kv.list()).keys.map(({ name }) => name.split("/")[2]).filter((kind) => kind !== "count")
  }
}

export type World = Awaited<ReturnType<typeof start>>

/** Runs each effect in a call, and advances by each number. */
export const play = async (world: World, ...actions: ReadonlyArray<number | Parameters<World["call"]>[0]>) => {
  for (const action of actions) {
    if (typeof action !== "number") await world.call(action)
    await world.advance(typeof action === "number" ? action : 200)
  }
}

export interface Pollable {
  readonly executionId: (payload: { readonly id: string }) => Effect.Effect<string>
  readonly poll: (
    id: string
  ) => Effect.Effect<Option.Option<Workflow.Result<unknown, unknown>>, never, WorkflowEngine.WorkflowEngine>
}

export const statusOf = (workflow: Pollable, id = "a") =>
  workflow.executionId({ id }).pipe(Effect.flatMap((each) => workflow.poll(each)), Effect.map(describeResult))

/** Declares a workflow whose payload is its key. */
export const declare = (name: string) =>
  Workflow.make(name, {
    payload: { id: Schema.String },
    success: Schema.String,
    error: Schema.String,
    idempotencyKey: ({ id }) => id
  })

export const Approval = DurableDeferred.make("Approval", { success: Schema.String, error: Schema.String })

export const approve = (workflow: ReturnType<typeof declare>, value: string, id = "a") =>
  Effect.flatMap(
    DurableDeferred.tokenFromPayload(Approval, { workflow, payload: { id } }),
    (token) => DurableDeferred.succeed(Approval, { token, value })
  )
