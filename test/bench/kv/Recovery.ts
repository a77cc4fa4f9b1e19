/** Times the store's recovery from each fault, with `few` keys and with `keys`. Each release continues with the files of
 * the previous one. A recorded release gets one round, because it can take minutes. */
import { execFileSync } from "node:child_process"
import { setTimeout as sleep } from "node:timers/promises"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import * as Ballast from "./Ballast.ts"
import { type Caller, Counter } from "./Counter.ts"
import * as Store from "./Store.ts"

export const defaults = {
  keys: 1_000_000,
  few: 10_000,
  rounds: 3,
  releases: `${PreviousRelease.version},current`,
  faults: "pause,crash,shutdown,power,merge"
}

const nodes = [0, 1, 2]
const pair = [0, 1]
const absenceMs = 5000
const missedKeys = 500
const mergedKeys = 50

const start = (some: ReadonlyArray<number>, entry: string): Promise<unknown> =>
  Promise.all(some.map((node) => Fleet.start(node, "required", { isRoot: false, entry })))

const time = async (work: () => Promise<unknown>): Promise<number> => {
  const began = performance.now()
  await work()
  return (performance.now() - began) / 1000
}

/** Returns the seconds from a holder's return until its copy is complete. */
const bringBack = async (signal: "SIGSTOP" | "SIGKILL", entry: string): Promise<number> => {
  await Store.awaitInstances(nodes)
  const counter = new Counter([0, 1, 0].map((node): Caller => (task) => Store.send(node, task)))
  await counter.advance()

  const pids = Fleet.pidsOf(2)
  Store.signal(pids, signal)
  // The absence counts from when the others go on without it.
  await counter.advance()
  // A live write would bring the counter itself up to date.
  await Promise.all([sleep(absenceMs), Store.sweep(0, "fill", missedKeys)])

  const seconds = await time(async () => {
    if (signal === "SIGSTOP") Store.signal(pids, "SIGCONT")
    else await start([2], entry)
    await Store.awaitHolders(nodes)
  })
  await Store.awaitInstances(nodes)
  await counter.finish(`  complete after ${seconds.toFixed(2)} s`, nodes)
  return seconds
}

const valuePath = (key: string): string => `/system/kv/value?namespace=bench&key=${key}`

const tryPut = async (node: number, key: string): Promise<boolean> =>
  (await Fleet.admin(node, valuePath(key), "1", "PUT")).status === 200

const put = (node: number, key: string): Promise<unknown> => waitUntil("a write succeeds", () => tryPut(node, key))

/** Only the tiebreaker's side of a partition writes, until an operator recovers the other. */
const diverge = (node: number): Promise<unknown> =>
  waitUntil("both sides write", async () => {
    if (await tryPut(node, `side${node}`)) return true
    await Fleet.admin(node, "/system/kv/recover", "", "POST")
    return false
  })

/** Returns the seconds from the start of the processes to the first read. */
const startCold = (entry: string): Promise<number> =>
  time(async () => {
    await start(nodes, entry)
    await waitUntil("a read succeeds", () => Store.inspect(0, valuePath("first")))
  })

/** Adds or deletes the rules that drop everything but HTTP. */
const setPartition = (action: "-A" | "-D"): void => {
  for (const match of ["udp", "tcp -m multiport ! --ports 9000:9009"]) {
    execFileSync("iptables", `${action} INPUT -p ${match} -j DROP`.split(" "))
  }
}

/** Returns the seconds of the slowest write while two sides merge. */
const merge = async (): Promise<number> => {
  setPartition("-A")
  await Promise.all(pair.map(diverge))
  for (let key = 0; key < mergedKeys; key += 2) await Promise.all(pair.map((node) => put(node, `side${key + node}`)))
  setPartition("-D")

  const merged = new AbortController()
  const times: Array<number> = []
  const write = async (node: number): Promise<void> => {
    for (; !merged.signal.aborted; await sleep(20)) times.push(await time(() => put(node, `side${node}`)))
  }
  await Promise.all([Store.awaitHolders(pair).then(() => merged.abort()), ...pair.map(write)])
  return Math.max(...times)
}

const faults: Readonly<Record<string, (entry: string) => Promise<number>>> = {
  pause: (entry) => bringBack("SIGSTOP", entry),
  crash: (entry) => bringBack("SIGKILL", entry),
  shutdown: (entry) => Promise.all(nodes.map(Fleet.stop)).then(() => startCold(entry)),
  power: (entry) => Store.kill(nodes).then(() => startCold(entry)),
  merge
}

const measure = async (fault: string, entry: string, rounds: number): Promise<ReadonlyArray<number>> => {
  if (fault === "merge") await Fleet.stop(2)
  if (fault === "merge" || fault === "pause") await Store.awaitVerified(0)
  const times = await Fleet.inTurn(Array(rounds).keys(), async () => {
    await Store.awaitHolders(fault === "merge" ? pair : nodes)
    return faults[fault]?.(entry) ?? NaN
  })

  if (fault === "merge") await start([2], entry)
  await Store.awaitHolders(nodes)
  return times
}

const create = async (entry: string, keys: number): Promise<void> => {
  await start(nodes, entry)
  await Store.deploy(0, Store.name, nodes.length)
  await put(0, "first")
  await Store.awaitHolders(nodes)
  await Store.kill(nodes)
  Ballast.add(nodes, keys)
}

export const run = async (options: typeof defaults): Promise<void> => {
  const withFew = new Map<string, number>()
  for (const keys of [options.few, options.keys]) {
    for (const [index, release] of options.releases.split(",").entries()) {
      const entry = Store.entryOf(release)
      await (index === 0 ? create(entry, keys) : Store.kill(nodes))
      console.log(`${release}, first start, with ${keys} keys: ${(await startCold(entry)).toFixed(2)} s`)
      console.log(`  verified ${(await time(() => Store.awaitVerified(0))).toFixed(0)} s later`)

      for (const fault of options.faults.split(",")) {
        const times = await measure(fault, entry, release === "current" ? options.rounds : 1)
        const seconds = median(times)
        const rounds = times.map((each) => each.toFixed(2)).join(" ")
        console.log(`${release}, ${fault}, with ${keys} keys: ${seconds.toFixed(2)} s; rounds: ${rounds}`)
        if (release !== "current") continue

        const before = withFew.get(fault)
        if (before === undefined) withFew.set(fault, seconds)
        else Goal.report(`${fault} costs at most twice as much`, seconds <= 2 * before)
      }
      for (const node of nodes) await Ballast.verify(node, keys)
    }
    await Store.discard()
  }
}
