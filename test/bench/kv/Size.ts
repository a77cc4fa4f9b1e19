/** Compares a store of `keys` keys with one of `few`, and times `copies` handovers of the large one. */
import { setTimeout as sleep } from "node:timers/promises"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import * as Meter from "./Meter.ts"
import * as Store from "./Store.ts"

/** Memory is read `settle` seconds after the last operation. A page has 100 keys. */
export const defaults = { keys: 1_000_000, few: 10_000, rounds: 5, seconds: 3, callers: 32, settle: 30, copies: 3 }

/** Unlike the proportional set size, this does not depend on how many nodes share the program's pages. */
const residentMb = (pid: number): number =>
  Number(/^VmRSS:\s+(\d+)/m.exec(KernelFiles.read(`/proc/${pid}/status`))?.[1]) * 1024 / 1e6

const start = async (nodes: ReadonlyArray<number>, keys: number) => {
  const primary = await Store.start(nodes)
  return { name: `${keys} keys`, nodes, keys, primary, clocks: Meter.clocksOf(nodes) }
}

const measureMemory = (title: string, { nodes, primary }: Awaited<ReturnType<typeof start>>): ReadonlyArray<number> => {
  const sizes = [...new Set([primary, ...nodes])].flatMap(Fleet.pidsOf).map(residentMb)
  console.log(`resident memory, ${title}: ${sizes.map((mb) => mb.toFixed(0)).join(", ")} MB (primary first)`)
  return sizes
}

/** Adds a node, stops the oldest holder, and returns the seconds until the new node has a complete copy. */
const handOver = async (oldest: number, keys: number): Promise<number> => {
  const added = oldest + 3
  await Store.join(added, oldest + 1)
  const began = performance.now()
  const copied = Store.awaitHolders([oldest + 1, oldest + 2, added]).then(() => (performance.now() - began) / 1000)
  const [seconds] = await Promise.all([copied, Fleet.stop(oldest)])
  await Store.awaitInstances([added])
  await Store.sweep(added, "verify", keys)
  return seconds
}

export const run = async (options: typeof defaults): Promise<void> => {
  const { copies, few, keys, settle } = options
  const small = await start([0, 1, 2], few)
  const large = await start([3, 4, 5], keys)
  await sleep(1000 * settle)
  const created = measureMemory("just created", large)
  for (const store of [small, large]) await Store.sweep(store.primary, "fill", store.keys)

  for (const task of ["write", "read", "list"]) {
    const costOf = await Meter.compare([small, large], task, options)
    const ratio = costOf(large) / costOf(small)
    console.log(`${task}: ${ratio.toFixed(2)} times the cost at ${small.name}`)
    if (task !== "write") Goal.report(`a ${task} costs at most twice as much`, ratio <= 2)
  }

  measureMemory(`${large.name}, right after the load`, large)
  await sleep(1000 * settle)
  const warm = measureMemory(`warmed up with ${small.name}`, small)
  const full = measureMemory(large.name, large)
  for (const [title, baseline] of Object.entries({ "just created": created, "warmed up": warm })) {
    const growth = Math.max(...full.map((mb, index) => mb - (baseline[index] ?? 0)))
    Goal.report(`a holder uses at most 30 MB more than one that is ${title} (${growth.toFixed(0)} MB)`, growth <= 30)
  }

  Store.signal(small.nodes.flatMap(Fleet.pidsOf), "SIGKILL")
  // V8 keeps the heap that the load needed, so only a new process shows what the data itself costs.
  Store.signal(large.nodes.flatMap(Fleet.pidsOf), "SIGKILL")
  await sleep(1000)
  await Promise.all(large.nodes.map((node) => Store.join(node, Math.min(...large.nodes))))
  await Store.awaitInstances(large.nodes)
  const primary = await Store.awaitHolders(large.nodes)
  await sleep(1000 * settle)
  measureMemory(`${large.name}, after a restart`, { ...large, primary })
  if (copies === 0) return
  const { bytes } = await Store.status(large.primary)
  const times = await Fleet.inTurn(Array(copies).keys(), (round) => handOver(Math.min(...large.nodes) + round, keys))
  console.log(
    `a new holder copies ${(bytes / 1e6).toFixed(0)} MB in ${median(times).toFixed(1)} s;`,
    `rounds: ${times.map((seconds) => seconds.toFixed(1)).join(" ")}`
  )
}
