/** Runs real gateways on small machines that are far apart, and checks which instances they start.
 *
 * The seed decides the round trip and each app's size and startup time. The control plane is a fake, so these scenarios
 * have steps of their own. */
import { inspect } from "node:util"
import * as Fakes from "../../runtime/gateway/Fakes.ts"
import * as Nodes from "../../runtime/gateway/Nodes.ts"
import * as SmallMachine from "../../runtime/gateway/SmallMachine.ts"
import { Violation } from "./Client.ts"
import { Dice } from "./Dice.ts"
import type { Failure } from "./Operator.ts"
import type { Scenario, Step } from "./Scenario.ts"

/** `visit` and `burst` overlap with the steps that follow. `crowd` calls an app through every node at once. `outage`
 * silences an app's node for `ms` while visitors use another. */
export interface ConditionStep {
  readonly op: "condition"
  readonly action: "visit" | "burst" | "crowd" | "outage"
  readonly app: number
  readonly via: number
  readonly ms: number
}

const appCount = 10
/** TCP recovers from an outage of this length with two retransmissions. */
const briefMs = 600
/** Long enough for a node to forget which functions it has been forwarding. */
const restMs = 20_000

export const generate = (seed: number): Scenario => {
  const dice = new Dice(seed)
  const step = (action: ConditionStep["action"], ms: number): Step => ({
    op: "condition",
    action,
    app: dice.between(0, appCount - 1),
    via: dice.between(0, 5),
    ms
  })
  const traffic = () => step(dice.pick(["visit", "visit", "burst"]), dice.between(0, 2) * dice.between(0, 1000))
  const probes = [step("crowd", 0), step("outage", dice.between(200, briefMs)), step("outage", 2000)]
  const steps = probes.flatMap((probe) => [...dice.repeat(0, 10, traffic), probe])
  return { seed, size: dice.pick([1, 2, 3, 3]), infrastructure: "processes", steps }
}

export const includes = ({ steps }: Scenario): boolean => steps.some(({ op }) => op === "condition")

const start = async ({ seed, size }: Scenario) => {
  const dice = new Dice(-seed)
  const rttMs = dice.between(10, 200)
  const names = Array.from({ length: appCount }, (_, i) => `app${i}`)
  const apps = Object.fromEntries(
    names.map((name) => [name, { mb: dice.between(40, 300), bootMs: dice.between(600, 5000) }])
  )
  const machines: Array<ReturnType<typeof SmallMachine.install>> = []
  const nodes = await Nodes.simulate({
    count: size,
    functions: names.map((name) => ({
      ...Fakes.manifestOf(name, { memoryMb: 512, concurrency: 4 }),
      options: { runtime: "process" }
    })),
    prepare: (executor, clock) => machines.push(SmallMachine.install(executor, clock, { totalMb: 850, apps })),
    handler: ({ url }, stream, { id }) => void nodes.clock.setTimer(Number(url.slice(1)), () => Fakes.reply(stream, id))
  })
  Object.assign(nodes.network.conditions, { rttMs, jitterMs: () => dice.between(0, Math.floor(rttMs / 4)) })
  return { ...nodes, machines, names, rttMs }
}

class Visitors {
  readonly #world: Awaited<ReturnType<typeof start>>
  readonly #pending: Array<Promise<Nodes.Answer>> = []

  constructor(world: Awaited<ReturnType<typeof start>>) {
    this.#world = world
  }

  async perform({ action, app, ms, via }: ConditionStep): Promise<void> {
    const { clock, first, nodes } = this.#world
    const [name, node] = [`app${app}`, nodes[via % nodes.length] ?? first]
    if (action === "crowd") return this.#crowd(name)
    if (action === "outage") return this.#outage(name, node, ms)
    const [count, waitMs] = action === "burst" ? [14, 3000] : [1, 10]
    for (let i = 0; i < count; i++) this.#pending.push(Nodes.call(node, `/function/${name}/${waitMs}`))
    await clock.advance(ms)
  }

  /** Checks that an idle cluster serves every app. */
  async finish(): Promise<void> {
    await this.#rest()
    for (const name of this.#world.names) await this.#serve(name, this.#world.first)
    this.#checkMemory()
  }

  /** Waits for the overlapping calls. They may be shed, because the apps in use do not always fit. */
  async #rest(): Promise<void> {
    const failed = (await Promise.all(this.#pending.splice(0))).find(({ status }) => ![200, 429, 503].includes(status))
    await this.#world.clock.advance(restMs)
    this.#checkMemory()
    if (failed !== undefined) throw new Violation("available", `a call failed with ${failed.text}`)
  }

  #checkMemory(): void {
    const killed = this.#world.machines.flatMap(({ kernelKills }) => kernelKills)
    if (killed.length > 0) throw new Violation("memory", `the kernel killed ${killed.join(", ")}`)
  }

  /** Returns how long the call took. */
  async #serve(name: string, node: Nodes.Node, method = "GET"): Promise<number> {
    const began = this.#world.clock.now()
    const { status, text } = await Nodes.call(node, `/function/${name}/0`, { method })
    this.#checkMemory()
    if (status !== 200) throw new Violation("available", `${node.id} responded to ${name} with ${text}`)
    return this.#world.clock.now() - began
  }

  #findHomes(name: string): ReadonlyArray<Nodes.Node> {
    const version = Fakes.manifestOf(name).version
    return this.#world.nodes.filter(({ id }) => this.#world.cluster.routes.get(version)?.has(id))
  }

  async #checkHomes(name: string, allowed: number): Promise<void> {
    await this.#rest()
    const homes = this.#findHomes(name).map(({ id }) => id)
    if (homes.length > allowed) throw new Violation("placement", `${name} runs on ${homes.join(", ")} without need`)
  }

  async #crowd(name: string): Promise<void> {
    await this.#rest()
    const before = this.#findHomes(name).length
    await Promise.all(this.#world.nodes.map((node) => this.#serve(name, node)))
    await this.#checkHomes(name, Math.max(1, before))
  }

  async #outage(name: string, node: Nodes.Node, ms: number): Promise<void> {
    const { clock, nodes, rttMs } = this.#world
    await this.#rest()
    await this.#serve(name, node)
    const homes = this.#findHomes(name)
    const entry = nodes.find((each) => !homes.includes(each))
    if (entry === undefined) return
    await this.#serve(name, entry)
    for (const home of homes) {
      clock.setTimer(1350, () => home.freeze(true))
      clock.setTimer(1350 + ms, () => home.freeze(false))
    }
    // The calls are spaced so that those that the outage holds up stay within the concurrency limit.
    const visit = (i: number) => clock.advance(i * 700).then(() => this.#serve(name, entry, i % 2 ? "POST" : "GET"))
    const slowestMs = Math.max(...await Promise.all(Array.from({ length: 6 }, (_, i) => visit(i))))
    if (ms <= briefMs) await this.#checkHomes(name, homes.length)
    if (slowestMs > ms + 5 * rttMs + 100) {
      throw new Violation("latency", `a call took ${slowestMs} ms after an outage of ${ms} ms on a ${rttMs} ms link`)
    }
  }
}

export const run = async (
  scenario: Scenario,
  onStep?: (step: Step, ms: number) => void
): Promise<Failure | undefined> => {
  await using world = await start(scenario)
  const visitors = new Visitors(world)
  let steps = 0
  try {
    for (const step of scenario.steps) {
      steps++
      onStep?.(step, world.clock.now())
      if (step.op === "condition") await visitors.perform(step)
    }
    await visitors.finish()
    return undefined
  } catch (error) {
    const violation = error instanceof Violation ? error : new Violation("defect", inspect(error))
    const logs = world.nodes.flatMap(({ id, log }) => log.map((line) => `${id} ${JSON.stringify(line)}`))
    return { violation, steps, logs: logs.join("\n") }
  }
}
