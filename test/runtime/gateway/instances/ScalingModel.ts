/** A seeded queueing model of one function behind one gateway, in virtual time. Each instance runs one call at a
 * time, and the given policy makes every decision. */
import * as Prng from "../../../../src/library/swim/Prng.ts"
import type * as ScalingPolicy from "../../../../src/runtime/gateway/instances/ScalingPolicy.ts"

export type Policy = typeof ScalingPolicy

export interface Scenario {
  /** The cost of a call on each node. The first node is the gateway. */
  readonly costs: ReadonlyArray<number>
  readonly limit: number
  /** Calls per second at a given time. */
  readonly rate: (now: number) => number
  readonly ms: number
  readonly startMs?: number
}

const makeNode = (policy: Policy, costMs: number) => ({
  costMs,
  state: policy.make(0),
  /** When each instance finishes its call, when each start completes, and when each queued call arrived. */
  instances: new Array<number>(),
  starts: new Array<number>(),
  queue: new Array<number>(),
  busyMs: 0,
  /** The number of instances to start once the first is up. */
  following: 0
})
type Node = ReturnType<typeof makeNode>

export class ScalingModel {
  readonly served: Array<{ readonly at: number; readonly ms: number }> = []
  readonly nodes: ReadonlyArray<Node>
  shed = 0
  started = 0
  stopped = 0
  readonly #policy: Policy
  readonly #scenario: Scenario
  readonly #random: Prng.Prng
  #now = 0

  constructor(policy: Policy, seed: number, scenario: Scenario) {
    this.#policy = policy
    this.#scenario = scenario
    this.#random = Prng.make(seed)
    this.nodes = scenario.costs.map((cost) => makeNode(policy, cost))
    this.nodes[0]?.instances.push(0)
    for (let due = 0; this.#now < scenario.ms; this.#now += 2) {
      for (; due <= this.#now; due -= Math.log(1 - Prng.float(this.#random)) * 1000 / scenario.rate(due)) this.#arrive()
      for (const node of this.nodes) this.#serve(node)
      if (this.#now % 20 === 0) this.#scale()
    }
  }

  #load({ costMs, instances, queue: { length: waiting }, state }: Node): ScalingPolicy.Load {
    const calls = waiting + instances.filter((until) => until > this.#now).length
    const { isSaturated: saturated, utilization } = state
    return { instances: instances.length, calls, waiting, costMs, utilization, saturated }
  }

  #arrive(): void {
    const { prefersPeer, responseMs, sheds } = this.#policy
    const [local, ...peers] = this.nodes.filter(({ instances }) => instances.length > 0)
    if (local === undefined) throw new Error("the policy stopped the last instance")
    const turn = Prng.below(this.#random, peers.length)
    const [a = local, b = local] = [peers[turn], peers[(turn + 1) % peers.length]]
    const peer = responseMs(this.#load(a)) <= responseMs(this.#load(b)) ? a : b
    const node = local.state.isHot && prefersPeer(this.#load(local), responseMs(this.#load(peer))) ? peer : local
    if (sheds(node.state, this.#load(node))) this.shed++
    else node.queue.push(this.#now)
  }

  #serve(node: Node): void {
    while ((node.starts[0] ?? Infinity) <= this.#now) node.instances.push(node.starts.shift() ?? 0)
    for (; node.instances.length > 0 && node.following > 0; node.following--) this.#start(node)
    node.instances.forEach((until, index) => {
      const at = until <= this.#now ? node.queue.shift() : undefined
      if (at !== undefined || until > this.#now) node.busyMs += 2
      if (at === undefined) return
      node.instances[index] = this.#now + node.costMs
      this.served.push({ at, ms: this.#now + node.costMs - at })
    })
  }

  #start(node: Node): void {
    this.started++
    node.starts.push(this.#now + (this.#scenario.startMs ?? 100))
  }

  #scale(): void {
    const { limit } = this.#scenario
    const warm = this.nodes.filter(({ instances }) => instances.length > 0)
    for (const node of warm) {
      const utilization = node.busyMs / 20 / node.instances.length
      const sample = { ...this.#load(node), now: this.#now, starting: node.starts.length, limit, utilization }
      const change = this.#policy.observe(node.state, sample)
      node.busyMs = 0
      for (let i = 0; i < change; i++) this.#start(node)
      if (change < 0) this.stopped += node.instances.splice(change).length
    }
    const cold = this.nodes.filter((node) => !warm.includes(node))
    if (cold.some(({ starts }) => starts.length > 0)) return
    const loads = warm.map((node) => this.#load(node))
    const nodes = this.#policy.nodesToAdd(loads, limit)
    for (const node of cold.slice(0, nodes)) {
      node.following = this.#policy.instancesPerNode(loads, { limit, nodes }) - 1
      this.#start(node)
    }
  }
}
