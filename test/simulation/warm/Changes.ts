/** Takes a cluster with many functions through a seeded sequence of changes under traffic, and checks its warm set. */
import assert from "node:assert"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Fakes from "../../runtime/gateway/Fakes.ts"
import { WarmCluster } from "./WarmCluster.ts"

export interface Options {
  readonly seed: number
  readonly nodes: number
  readonly functions: number
  readonly steps: number
}

/** Longer than a new node keeps asking for functions. */
const settleMs = 60_000

type Step = (cluster: WarmCluster, pick: (count: number) => ReadonlyArray<string>, round: number) => Promise<unknown>

const steps: Readonly<Record<string, Step>> = {
  "rolling restart": async (cluster, pick) => {
    for (const id of pick(4)) {
      await cluster.restart(id)
      await cluster.clock.advance(3000)
    }
  },
  "two restarts at once": (cluster, pick) => Promise.all(pick(2).map((id) => cluster.restart(id))),
  "new nodes": async (cluster, pick, round) => {
    const { release } = cluster.node(pick(1)[0] ?? "")
    for (const letter of "ab") await cluster.join(`new${round}${letter}`, release)
  },
  "replaced machine": async (cluster, pick, round) => {
    const [id = ""] = pick(1)
    await cluster.join(`new${round}`, cluster.node(id).release)
    await cluster.stop(id)
  },
  "upgrade in place": (cluster, _, round) => cluster.upgrade("in-place", `2.0.${round}`),
  "upgrade with processes": (cluster, _, round) => cluster.upgrade("processes", `2.0.${round}`),
  "crash": async (cluster, pick) => {
    const [id = ""] = pick(1)
    const { release } = cluster.node(id)
    await cluster.crash(id)
    await cluster.clock.advance(2000)
    await cluster.join(id, release)
  }
}

export const stepCount = Object.keys(steps).length

/** Returns a line for each step. */
export const run = async (
  { functions: count, nodes, seed, steps: length }: Options
): Promise<ReadonlyArray<string>> => {
  const random = Prng.make(seed)
  const shuffle = <A>(all: Iterable<A>): Array<A> =>
    Array.from(all, (each) => [Prng.below(random, 1e9), each] as const).sort((a, b) => a[0] - b[0]).map(([, _]) => _)
  const functions = Array.from({ length: count }, (_, i) => Fakes.manifestOf(`f${i}`))
  const names = functions.map(({ name }) => name)
  const appOf = () => ({ mb: 12 + Prng.below(random, 14), bootMs: 100 * (1 + Prng.below(random, 15)) })
  const apps = Object.fromEntries(names.map((name) => [name, appOf()]))
  await using cluster = await WarmCluster.start(nodes, { functions, apps, totalMb: 1400 })
  await Promise.all(
    [...cluster.nodes.keys()].map(async (id, at) => {
      for (let i = at; i < count; i += nodes) await cluster.deploy(functions[i] ?? assert.fail(), id)
    })
  )
  await cluster.clock.advance(5000)
  const stopVisits = cluster.visit(shuffle(names).slice(0, Math.ceil(count / 20)), 5000)
  const lines: Array<string> = []
  for (const [round, [name, step]] of shuffle(Object.entries(steps)).slice(0, length).entries()) {
    const context = `seed ${seed}, after ${[...lines, name].join("; ")}`
    const startsBefore = cluster.starts
    await step(cluster, (size) => shuffle(cluster.nodes.keys()).slice(0, size), round)
    await cluster.clock.advance(settleMs)
    // Calls to the functions of a crashed node have to wait, and those that it was running are lost.
    if (name === "crash") {
      cluster.waited.clear()
      cluster.failures.splice(0, Infinity, ...cluster.failures.filter((text) => !/peer-lost|hang up/.test(text)))
    }
    const { counts, starts, warm } = cluster
    const mean = counts.reduce((sum, each) => sum + each) / counts.length
    assert.deepStrictEqual(names.filter((each) => !warm.has(each)), [], `cold functions (${context})`)
    assert.ok(counts.every((each) => Math.abs(each - mean) <= mean / 2), `unbalanced: ${counts} (${context})`)
    assert.ok(mean * counts.length <= 1.05 * count, `needless copies: ${counts} (${context})`)
    await cluster.clock.advance(settleMs / 2)
    for (let at = 0; at < count; at += 100) await Promise.all(names.slice(at, at + 100).map((_) => cluster.call(_)))
    assert.deepStrictEqual([cluster.starts, cluster.counts], [starts, counts], `moves after settling (${context})`)
    assert.deepStrictEqual(cluster.failures, [], `failed calls (${context})`)
    assert.deepStrictEqual([...cluster.waited], [], `calls that waited for a start (${context})`)
    assert.strictEqual(cluster.kernelKills, 0, context)
    lines.push(`${name}: ${starts - startsBefore} starts, ${Math.min(...counts)} to ${Math.max(...counts)} instances`)
  }
  await stopVisits()
  return lines
}
