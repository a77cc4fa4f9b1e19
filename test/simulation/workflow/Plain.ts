/** Gives generated programs their meaning as async code. The oracle runs that code once, on steps that are only timers. */
import { setImmediate as nextTurn } from "node:timers/promises"
import type { WorkflowStep } from "../../../src/sdk/workflow/plain/Workflows.ts"
import { World } from "../../../src/testing/World.ts"
import { pause, start } from "../../sdk/workflow/PlainWorld.ts"
import * as Oracle from "./Oracle.ts"
import { type Act, generate, type Node, type Program } from "./Program.ts"
import { type Api, type Effects, settings } from "./Trial.ts"

interface Steps {
  /** `undo` is the step's rollback. */
  readonly act: (node: Act, path: string, undo?: Act) => Promise<string>
  readonly sleep: (name: string, ms: number) => Promise<unknown>
  readonly signal: (name: string) => Promise<unknown>
}

const config = { retries: { limit: 3, delay: 30_000, backoff: "constant" } } as const
const isAct = (node: Node): node is Act => node.type === "act"
const join = (parts: ReadonlyArray<string>) => `(${parts.join(" ")})`

/** The result describes the path that the program has taken, and the order in which its branches have gone on. */
const interpret = async (node: Node, steps: Steps & { turns: number }, path: string): Promise<string> => {
  const of = async (inner: Node, turn: string) => `${await interpret(inner, steps, path + turn)}@${steps.turns++}`
  if (node.type === "act") return steps.act(node, path)
  if (node.type === "sleep") return steps.sleep(node.name, node.ms).then(() => node.name)
  if (node.type === "signal") return steps.signal(node.name).then(() => node.name)
  if (node.type === "twice") return join([await of(node.body, "x"), await of(node.body, "y")])
  if ("body" in node) return of(node.body, "")
  if (!("first" in node)) throw new Error(`promises have no ${node.type}`)

  const first = () => of(node.first, "0")
  const second = () => of(node.second, "1")
  if (node.type === "undo" && isAct(node.first) && isAct(node.second)) return steps.act(node.first, path, node.second)
  if (node.type === "all") return join(await Promise.all([first(), second()]))
  if (node.type === "race") return Promise.race([first(), second()])
  if (node.type === "raceAll") return Promise.any([first(), second()]).catch(() => Promise.reject(new Error(path)))
  if (node.type === "catch") return first().catch(async (error) => join([error.message, await second()]))
  return node.type === "ensuring" ? first().finally(second) : join([await first(), await second()])
}

/** An event is taken once, and a program sends each only once. */
const isSimple = (node: Node, isRepeated = false): boolean => {
  if (node.type === "signal") return !isRepeated
  if ("body" in node) return isSimple(node.body, isRepeated || node.type === "twice")
  return !("first" in node) || (isSimple(node.first, isRepeated) && isSimple(node.second, isRepeated))
}

const oracle = async ({ body, inputs }: Program): Promise<Oracle.Observed | undefined> => {
  if (!isSimple(body)) return undefined
  const world = new World({ seed: 1 })
  const times = inputs.map(({ at }) => at)
  const arrived: Array<number> = []
  const started: Array<string> = []
  const ended: Array<string> = []
  const undos: Array<() => Promise<unknown>> = []
  const open = new Set<Promise<unknown>>()
  const never = new Promise<never>(() => {})
  const timeOf = (name: string) => inputs.find((input) => input.name === name)?.at ?? Infinity
  const delay = (ms: number) => new Promise<void>((resolve) => void world.after(ms, resolve))
  const sleep = (ms: number) => {
    times.push(world.now + ms)
    return delay(ms)
  }
  const state = { running: 0, isStopping: false, hasEnded: false, mayYield: false, result: "unfinished" }
  const stopped = Promise.withResolvers<string>()

  const attempt = async ({ defects, failures, ms }: Act, path: string, onBegin?: () => void): Promise<string> => {
    for (let tries = 0;; tries++) {
      await delay(1)
      if (state.isStopping && onBegin !== undefined) return never
      if (tries === 0) onBegin?.()
      state.mayYield ||= state.running > 0 && world.now > Oracle.timeoutMs / 2 - 6000
      state.running++
      started.push(`${path}#${tries}`)
      await sleep(ms)
      ended.push(`${path}#${tries}`)
      state.running--
      if (tries >= defects + failures) return path
      if (tries === config.retries.limit) throw new Error(path)
      await sleep(config.retries.delay)
    }
  }
  const steps: Steps = {
    act: async (node, path, undo) => {
      if (state.hasEnded) return never
      const step = attempt(node, path, () => undo && undos.unshift(() => attempt(undo, `${path}u`)))
      open.add(step)
      return step.finally(() => open.delete(step))
    },
    sleep: (_, ms) => state.hasEnded ? never : sleep(ms).then(() => state.isStopping && state.running === 0 && never),
    signal: async (name) => {
      if (timeOf(name) <= world.now) arrived.push(world.now)
      else await delay(timeOf(name) - world.now)
      if (state.isStopping && state.running === 0 && timeOf(name) > timeOf("cancel")) await never
    }
  }
  /** No step begins any more, and the running ones finish. */
  const stop = async (result: string) => {
    if (state.hasEnded) return
    state.isStopping = true
    if (result !== "interrupted") stopped.resolve(result)
    while (state.running > 0) await delay(500)
    await delay(50)
    stopped.resolve(result)
    if (state.hasEnded) return
    state.hasEnded = true
    for (const undo of undos) await undo()
    state.result = await stopped.promise
  }

  interpret(body, { ...steps, turns: 0 }, "").then((value) => {
    if (state.hasEnded) return
    // The generator's last step comes after a long sleep, but the loser of a race may outlast both.
    state.mayYield ||= open.size > 0
    Object.assign(state, { hasEnded: true, result: value })
  }, (error) => stop(`failed: ${error.message}`))
  if (timeOf("cancel") < Infinity) world.after(timeOf("cancel"), () => void stop("interrupted"))
  for (await nextTurn(); world.next < Infinity; await nextTurn()) world.runUntil(world.next)
  const isUndefined = state.mayYield || Oracle.hasTie(times) || Oracle.hasTie(arrived)
  return isUndefined ? undefined : { result: state.result, ended, started: started.toSorted() }
}

const toSteps = (step: WorkflowStep, effects: Effects): Steps => {
  const work = async (node: Act, path: string) => {
    const { end, ms } = effects.begin(node, path)
    await pause(ms)
    if (end() !== "success") throw new Error(path)
    return path
  }
  return {
    act: (node, path, undo) =>
      step.do(
        node.name,
        config,
        () => work(node, path),
        undo && { rollback: () => work(undo, `${path}u`), rollbackConfig: config }
      ),
    sleep: (name, ms) => step.sleep(name, ms),
    signal: (type) => step.waitForEvent(type, { type })
  }
}

const startAsFunction: Api["start"] = async ({ body }, effects) => {
  const world = await start((step) => interpret(body, { ...toSteps(step, effects), turns: 0 }, ""), {}, settings)
  const send = (name: string): Promise<unknown> =>
    name === "start"
      ? world.create()
      : world.use((instance) =>
        name === "cancel" ? instance.terminate({ rollback: true }) : instance.sendEvent({ type: name })
      )
  return {
    ...world,
    send: (name) => send(name).then(() => true, () => false),
    result: async () => {
      world.restoreStore()
      const { error, output, status } = await world.status()
      return status === "terminated"
        ? "interrupted"
        : status === "errored"
        ? `failed: ${error?.message}`
        : typeof output === "string"
        ? output
        : status
    }
  }
}

export const api: Api = { name: "plain", generate: (seed) => generate(seed, true), oracle, start: startAsFunction }
