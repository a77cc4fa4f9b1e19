/** Runs a seeded sequence of operations or faults against `SimCluster` under load, and checks the store's guarantees. */
import * as Duration from "effect/Duration"
import * as Exit from "effect/Exit"
import { type Options, SimCluster } from "./SimCluster.ts"

export interface Scenario extends Options {
  /** Without faults, nodes only join and leave gracefully. */
  readonly faults: boolean
}

/** Long enough to detect a failure and restore the copies. */
const repairMs = 45_000

class Run {
  readonly cluster: SimCluster
  readonly accepted = new Set<string>()
  readonly problems: Array<string> = []
  #names = 0
  #jobs = 0

  constructor(scenario: Scenario) {
    this.cluster = new SimCluster(scenario)
  }

  /** The running nodes in random order. */
  shuffled(): Array<string> {
    const keyed = [...this.cluster.nodes.keys()].map((id) => [this.cluster.world.random(), id] as const)
    return keyed.sort(([a], [b]) => a - b).map(([, id]) => id)
  }

  some(most: number): Array<string> {
    return this.shuffled().slice(0, Math.floor(this.cluster.between(1, most + 1)))
  }

  add(): void {
    this.cluster.start(`n${++this.#names}`)
  }

  /** Enqueues jobs for a while. Some are delayed, and some are sent to several nodes at once under the same ID. */
  load(millis: number): void {
    const { cluster, cluster: { world } } = this
    for (const end = world.now + millis; world.now < end; world.runFor(cluster.between(1, millis / 4))) {
      const id = `job-${++this.#jobs}`
      const isCustomId = world.random() < 0.3
      const delay = world.random() < 0.5 ? Duration.millis(cluster.between(1, 100_000)) : undefined
      for (const node of this.shuffled().slice(0, isCustomId ? 3 : 1)) {
        cluster.fork(node, (store) => store.enqueue({ name: "work", id, element: id, isCustomId, delay }))
          .addObserver((exit) => Exit.isSuccess(exit) && this.accepted.add(id))
      }
    }
  }

  leave(ids: ReadonlyArray<string>): void {
    for (const id of ids) this.cluster.leave(id)
    for (let waited = 0; ids.some((id) => this.cluster.nodes.has(id)); waited++) {
      if (waited === 15) this.problems.push(`${ids.join()} took too long to leave`)
      if (waited > 100) throw new Error(`${ids.join()} did not finish leaving`)
      this.load(600)
    }
  }

  readonly operations: ReadonlyArray<() => void> = [
    () => this.cluster.nodes.size < 6 && this.add(),
    () => this.leave(this.shuffled().slice(1, 3)),
    () => { // restart
      const ids = this.some(1)
      this.leave(ids)
      for (const id of ids) this.cluster.start(id)
    },
    () => { // replace machines
      const ids = this.some(3)
      for (const _ of ids) this.add()
      this.load(400)
      this.leave(ids)
    }
  ]

  readonly faults: ReadonlyArray<() => void> = [
    () => { // crash any or all nodes
      const ids = this.some(this.cluster.nodes.size)
      for (const id of ids) this.cluster.kill(id, this.cluster.world.random() < 0.5)
      this.load(this.cluster.between(10, 12_000))
      for (const id of ids) {
        this.cluster.start(id)
        this.load(this.cluster.between(10, 2000))
      }
    },
    () => {
      this.cluster.isolate(this.some(2))
      this.load(this.cluster.between(1000, 30_000))
      this.cluster.isolate([])
    },
    () => { // pause
      const process = this.cluster.nodes.get(this.some(1)[0] ?? "")?.process
      process?.pause()
      this.load(this.cluster.between(100, 12_000))
      process?.resume()
    },
    () => { // lose all but one copy, including those of jobs that were accepted a moment ago
      this.cluster.world.runFor(repairMs)
      this.load(200)
      const ids = this.shuffled().slice(1, 3)
      for (const id of ids) {
        this.cluster.kill(id, this.cluster.world.random() < 0.5)
        this.cluster.tables.delete(id)
      }
      this.load(this.cluster.between(10, 10_000))
      for (const id of ids) this.cluster.start(this.cluster.world.random() < 0.5 ? id : `n${++this.#names}`)
    }
  ]

  check(faults: boolean): void {
    const { accepted, cluster, problems } = this
    cluster.world.runFor(200_000)
    const copies = Math.min(cluster.nodes.size, 3)
    for (const id of accepted) {
      if (!cluster.runs.has(id)) problems.push(`${id} was lost`)
      else if (cluster.holdersOf(id).length < copies) problems.push(`${id} has too few copies`)
    }
    for (const [id, runs] of cluster.runs) {
      if (!faults && runs > 1) problems.push(`${id} ran twice`)
      if (!faults && cluster.holdersOf(id).length > copies) problems.push(`${id} has too many copies`)
    }
    const [counts] = cluster.run(this.some(1)[0] ?? "", (store) => store.counts("cluster"))
    const surplus = (counts?.succeeded ?? 0) - cluster.runs.size
    if (surplus < 0 || (surplus > 0 && !faults) || counts?.waiting !== 0 || counts.running !== 0) {
      problems.push(`${cluster.runs.size} jobs ran, but the counts are ${JSON.stringify(counts)}`)
    }
    const { requests } = cluster
    cluster.world.runFor(120_000)
    if (cluster.requests > requests) problems.push("the idle cluster keeps sending requests")
  }
}

/** Returns the violations. */
export const run = (scenario: Scenario): ReadonlyArray<string> => {
  const state = new Run(scenario)
  const { cluster } = state
  for (let size = cluster.between(0, 5); size > 0; size--) state.add()
  cluster.world.runFor(500)
  const steps = scenario.faults ? [...state.operations, ...state.faults, ...state.faults] : state.operations
  for (let i = 0; i < 6; i++) {
    state.load(cluster.between(400, 2000))
    const step = steps[Math.floor(cluster.between(0, steps.length))]
    // An operator does not retire machines before the cluster has recovered.
    if (scenario.faults && state.operations.some((one) => one === step)) state.load(repairMs)
    step?.()
  }
  state.check(scenario.faults)
  return state.problems
}
