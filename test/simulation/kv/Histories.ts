/** Runs one seeded history of the key-value store on complete simulated nodes, and checks it after each step. */
import * as Paths from "../../../src/platform/kv/Paths.ts"
import * as Checker from "./Checker.ts"
import { KvCluster } from "./KvCluster.ts"
import { limitsOf } from "./MemoryFile.ts"
import * as Microtasks from "./Microtasks.ts"
import type { Step } from "./Step.ts"
import { steps, useFirstWhileSplit } from "./Steps.ts"
import { type Features, Workload } from "./Workload.ts"

export interface Options extends Features {
  readonly seed: number
  readonly size?: number | undefined
  readonly only?: ReadonlyArray<string> | undefined
  readonly verbose?: boolean | undefined
}

interface Round {
  /** Starts the keys that the step writes. */
  readonly prefix: string
  readonly settled: Map<string, string>
  readonly features: Features
}

const sizes = [3, 1, 2, 3, 4, 3, 5, 2, 3, 4, 3, 7, 3, 2, 3, 5, 3, 4, 3, 12]
const stepsPerHistory = 2

const readConflicts = (cluster: KvCluster) => {
  const discarded = new Map<string, Array<string | null>>()
  for (const [id, value] of cluster.contents(cluster.pick(cluster.running), Paths.conflicts)) {
    const [, key, , isDeletion]: Paths.Conflict = JSON.parse(id)
    discarded.set(key, [...discarded.get(key) ?? [], isDeletion ? null : value])
  }
  return discarded
}

function* play(cluster: KvCluster, step: Step, { features, prefix, settled }: Round): Generator<string> {
  const size = cluster.running.length
  const holders = cluster.settle()
  const load = new Workload(cluster, prefix, features)
  const wait = (maxMs: number) => {
    cluster.world.runFor(maxMs * cluster.world.random() * cluster.pick([0, 0.05, 1, 1]))
    load.burst()
  }
  cluster.world.runFor(300)
  wait(500)
  step.run({ cluster, load, holders, settled, wait })
  cluster.heal()
  cluster.settle()
  load.stop()
  load.ledger?.resolve()
  const [final = new Map<string, string>(), ...others] = cluster.settle().map((machine) => cluster.contents(machine))
  for (const other of others) {
    const key = [...final.keys(), ...other.keys()].find((each) => final.get(each) !== other.get(each))
    if (key !== undefined) yield `[converges] ${key} is ${final.get(key)} and ${other.get(key)}`
  }
  for (const [key, value] of settled) if (final.get(key) !== value) yield `[durable] ${key} is ${final.get(key)}`
  const mayDiverge = step.acceptsLoss === true
  // No history covers a key that was taken from an incomplete copy, so only its tombstone shows that it was deleted.
  const hasLostTombstones = mayDiverge && cluster.deletedAt.length > limitsOf(cluster.world).tombstones
  for (const [key, value] of final) {
    const mayReturn = hasLostTombstones && cluster.recovered.has(key)
    if (!key.startsWith(prefix) && !settled.has(key) && !mayReturn) yield `[deleted] ${key} is back`
    settled.set(key, value)
  }
  yield* Checker.check(load.history, {
    ...limitsOf(cluster.world),
    deletedAt: cluster.deletedAt,
    final,
    mayDiverge,
    discarded: readConflicts(cluster)
  })
  yield* load.watchers?.check(final, mayDiverge) ?? []
  yield* load.ledger?.check(final, mayDiverge) ?? []
  if (!mayDiverge) yield* load.tellers?.check(final) ?? []
  if (!mayDiverge) yield* load.wrongLifetimes
  if (step.isSeamless?.(size)) yield* load.failures.map((failure) => `[available] ${failure}`)
  if (load.fewestCopies < (step.copies?.(size) ?? 0)) yield `[copies] a write was on ${load.fewestCopies} disks`
  yield* cluster.log.filter((line) => /task failed|operation failed/.test(line)).map((line) => `[defect] ${line}`)
}

const simulate = (
  { only, seed, size = sizes[seed % sizes.length] ?? 3, verbose, ...features }: Options
): ReadonlyArray<string> => {
  const cluster = new KvCluster(seed)
  using _ = Microtasks.useTimers(cluster.world)
  const choices = Object.entries<Step>(steps)
    .filter(([name, { minSize = 1 }]) => size >= minSize && (only?.includes(name) ?? true))
  const settled = new Map(Array.from({ length: 40 }, (_, i) => [`first ${i}`, `value ${i}`]))
  const played: Array<string> = []
  const violations: Array<string> = []
  try {
    cluster.growTo(size)
    if (size > 1 && (only?.includes("first-use") ?? cluster.below(4) === 0)) useFirstWhileSplit(cluster)
    for (const [key, value] of settled) cluster.put(cluster.pick(cluster.running), key, value)
    while (played.length < stepsPerHistory && violations.length === 0 && choices.length > 0) {
      const [name, step] = cluster.pick(choices)
      cluster.log.push(`${(cluster.world.now / 1000).toFixed(3)} step ${name}`)
      violations.push(...play(cluster, step, { prefix: `step${played.push(name)}`, settled, features }))
    }
  } catch (cause) {
    violations.push(String(cause).split("\n", 1).join())
    if (verbose) console.log(cluster.running.map((machine) => JSON.stringify(cluster.review(machine))).join("\n"))
  }
  if (verbose) console.log(cluster.log.join("\n"))
  cluster.close()
  for (const { storages } of cluster.machines.values()) for (const { kv } of storages) kv.remove()
  const byProperty = Map.groupBy(violations, (violation) => violation.split(" ", 1)[0])
  return [...byProperty.values()].map(([first]) => `seed ${seed} (${size} nodes; ${played.join(", ")}): ${first}`)
}

/** Returns the violations of the first step that has any. */
export const run = (options: Options): Promise<ReadonlyArray<string>> => Microtasks.enter(() => simulate(options))
