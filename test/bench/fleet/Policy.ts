/** Replays a whole workload against a model of one node, and compares the keep-warm policy with two others. Instances
 * have equal sizes and start times, and calls take no time. */
import * as KeepWarm from "../../../src/runtime/gateway/instances/KeepWarm.ts"
import * as Workload from "./Workload.ts"

export const defaults = { file: "", seed: 1, from: 0, minutes: 480, sizes: "75,100,150,200,300,1000" }

const idleMs = 300_000

interface Entry {
  readonly usage: KeepWarm.Usage
  readonly times: Array<number>
  calls: number
  cold: number
}

/** Returns the instances to stop before another one starts. */
type Policy = (warm: ReadonlyArray<Entry>, now: number, room: number) => ReadonlyArray<Entry>

const lastCall = ({ calls, times }: Entry): number => times[calls - 1] ?? 0
const nextCall = ({ calls, times }: Entry): number => times[calls] ?? Number.MAX_SAFE_INTEGER

const policies: Readonly<Record<string, { readonly keepsMs: number; readonly evict: Policy }>> = {
  "five minutes, then longest idle": {
    keepsMs: idleMs,
    evict: (warm, _, room) => warm.length < room ? [] : warm.toSorted((a, b) => lastCall(a) - lastCall(b)).slice(0, 1)
  },
  "Shoal": {
    keepsMs: KeepWarm.lingerMs,
    evict: (warm, now, room) => {
      const excess = warm.length + 1 - Math.floor(room * (1 - KeepWarm.headroom))
      if (excess <= 0) return []
      const isExpired = (entry: Entry) => now - lastCall(entry) >= idleMs
      const all = warm.map((entry) => ({
        entry,
        usage: entry.usage,
        sizeMb: 1,
        isLast: true,
        isExpired: isExpired(entry)
      }))
      return KeepWarm.order(all, now).slice(0, excess)
        .filter(({ isExpired }, index) => isExpired || (index === 0 && warm.length >= room)).map(({ entry }) => entry)
    }
  },
  "knows the future": {
    keepsMs: Infinity,
    evict: (warm, _, room) => warm.length < room ? [] : warm.toSorted((a, b) => nextCall(b) - nextCall(a)).slice(0, 1)
  }
}

const replay = (calls: ReadonlyArray<Workload.Call>, room: number, { evict, keepsMs }: typeof policies[string]) => {
  const entries = new Map<Workload.Target, Entry>()
  for (const { at, target } of calls) {
    if (!entries.has(target)) entries.set(target, { usage: KeepWarm.make(at), times: [], calls: 0, cold: 0 })
    entries.get(target)?.times.push(at)
  }
  const warm = new Set<Entry>()
  for (const { at, target } of calls) {
    const entry = entries.get(target)
    if (entry === undefined) continue
    if (!warm.has(entry) || at - lastCall(entry) >= keepsMs) {
      warm.delete(entry)
      for (const stopped of evict([...warm], at, room)) warm.delete(stopped)
      warm.add(entry)
      entry.cold++
    }
    entry.calls++
    KeepWarm.recordCall(entry.usage, at)
  }
  const repeated = [...entries.values()].filter(({ calls }) => calls > 1)
  return {
    starts: entries.values().reduce((sum, { cold }) => sum + cold, 0),
    mostlyCold: repeated.filter(({ calls, cold }) => cold > calls / 2).length,
    repeated: repeated.length
  }
}

export const run = ({ file, from, minutes, seed, sizes }: typeof defaults): boolean => {
  const workload = file === "" ? Workload.generate(seed) : Workload.read(file)
  const targets = Workload.select(workload, { every: 1, from, minutes })
  const calls = Workload.schedule(targets, from + 1, true)
  console.log(
    `${calls.length} calls to ${targets.length} functions; cold starts / functions that are cold on most calls`
  )
  return sizes.split(",").map(Number).map((room) => {
    const results = Object.entries(policies).map(([name, policy]) => ({ name, ...replay(calls, room, policy) }))
    const cells = results.map(({ mostlyCold, name, starts }) => `${name} ${starts} / ${mostlyCold}`)
    console.log(`room for ${room}: ${cells.join("; ")} (of ${results[0]?.repeated})`)
    const [baseline, shoal] = results
    return Number(shoal?.starts) <= Number(baseline?.starts)
  }).every(Boolean)
}
