/** Times a holder's return after a short absence, with `few` keys and with `keys`, while a counter is incremented. Each
 * release continues with the files of the previous one. */
import { setTimeout as sleep } from "node:timers/promises"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Builds from "../Builds.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import { type Caller, Counter } from "./Counter.ts"
import * as Store from "./Store.ts"

export const defaults = { keys: 1_000_000, few: 10_000, rounds: 3, releases: "0.8.0,current", faults: "pause,crash" }

const nodes = [0, 1, 2]
const absenceMs = 5000

const start = (node: number, release: string): Promise<unknown> =>
  Fleet.start(node, "required", {
    isRoot: false,
    entry: release === "current" ? Fleet.cli : Builds.recorded(release)
  })

const startAll = async (release: string): Promise<void> => {
  const pids = nodes.flatMap(Fleet.pidsOf)
  Store.signal(pids, "SIGKILL")
  await waitUntil("the nodes exit", () => !pids.some(Fleet.isRunning))
  await Promise.all(nodes.map((node) => start(node, release)))
}

/** Returns the seconds from the holder's return until its copy is complete. */
const recover = async (fault: string, release: string): Promise<number> => {
  const callers = [0, 1, 0].map((node): Caller => (task) => Store.send(node, task))
  const counter = new Counter(callers)
  await counter.advance()

  const pids = Fleet.pidsOf(2)
  Store.signal(pids, fault === "pause" ? "SIGSTOP" : "SIGKILL")
  // The absence counts from when the others go on without it.
  await counter.advance()
  await sleep(absenceMs)

  const began = performance.now()
  if (fault === "pause") Store.signal(pids, "SIGCONT")
  else await start(2, release)
  await Store.awaitHolders(nodes)
  const seconds = (performance.now() - began) / 1000

  await Store.awaitInstances(nodes)
  await counter.finish(`  ${fault}, complete after ${seconds.toFixed(2)} s`, nodes)
  return seconds
}

export const run = async (options: typeof defaults): Promise<void> => {
  const releases = options.releases.split(",")
  const withFew = new Map<string, number>()

  for (const keys of [options.few, options.keys]) {
    for (const [index, release] of releases.entries()) {
      await startAll(release)
      if (index === 0) {
        await Store.deploy(0, Store.name, nodes.length)
        await Store.sweep(0, "fill", keys)
      }
      await Store.awaitHolders(nodes)
      await Store.awaitInstances(nodes)

      for (const fault of options.faults.split(",")) {
        const title = `${release}, after a ${fault}`
        const seconds = median(await Fleet.inTurn(Array(options.rounds).keys(), () => recover(fault, release)))
        console.log(`${title}, with ${keys} keys: ${seconds.toFixed(2)} s`)

        const before = withFew.get(title)
        if (before === undefined) withFew.set(title, seconds)
        else if (release === "current") Goal.report(`a ${fault} costs at most twice as much`, seconds <= 2 * before)
      }
    }
    await Store.discard()
  }
}
