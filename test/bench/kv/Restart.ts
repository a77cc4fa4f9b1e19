/** Kills a holder of a large store under load, starts it again at once, and times the return of three complete copies,
 * with and without spare nodes. */
import * as Fs from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import * as Ballast from "./Ballast.ts"
import * as Store from "./Store.ts"

export const defaults = { keys: 1_000_000, rate: 100, rounds: 3, sizes: "3,4,5", signals: "SIGKILL,SIGTERM" }

const holders = [0, 1, 2]
const victim = 2
/** The admin API takes only so many requests at once. */
const maxWaiting = 8

const pathOf = (key: string | number): string => `/system/kv/value?namespace=bench&key=${key}`

const sizeOf = (node: number): number =>
  ["", "-wal"].map((suffix) => Fs.statSync(`${Fleet.scratch}/n${node}/kv/store.db${suffix}`, { throwIfNoEntry: false }))
    .reduce((sum, stats) => sum + (stats?.size ?? 0), 0)

/** The bytes that have crossed the loopback interface, including the writes themselves. */
const traffic = (): number => Number(/lo:\s*(\d+)/.exec(Fs.readFileSync("/proc/net/dev", "utf8"))?.[1])

/** Returns a function that stops the writes, and throws if any has failed. */
const write = (rate: number): () => Promise<void> => {
  const replies: Array<Promise<Fleet.Reply>> = []
  let waiting = 0
  const send = (): void => {
    if (waiting === maxWaiting) return
    waiting++
    replies.push(Fleet.admin(0, pathOf(replies.length), "1", "PUT").finally(() => waiting--))
  }
  const timer = setInterval(send, 1000 / rate)
  return async () => {
    clearInterval(timer)
    const failed = (await Promise.all(replies)).filter(({ status }) => status !== 200)
    if (failed.length > 0) throw new Error(`${failed.length} of ${replies.length} writes failed: ${failed[0]?.body}`)
  }
}

const restart = async (signal: string, rate: number): Promise<{ seconds: number; bytes: number }> => {
  await Store.awaitVerified(0)
  const stop = write(rate)
  await sleep(1000)

  const began = performance.now()
  const before = traffic()
  await (signal === "SIGKILL" ? Store.kill([victim]) : Fleet.stop(victim))
  await Store.join(victim, 0)
  await waitUntil("three copies are complete", async () => (await Store.status(0)).completeCopies === 3)
  const result = { seconds: (performance.now() - began) / 1000, bytes: traffic() - before }

  await stop()
  await Store.awaitHolders(holders)
  return result
}

export const run = async (options: typeof defaults): Promise<void> => {
  for (const node of holders) await Store.join(node, 0)
  await Fleet.admin(0, pathOf("first"), "1", "PUT")
  await Store.awaitHolders(holders)
  await Store.kill(holders)
  Ballast.add(holders, options.keys)
  await Promise.all(holders.map((node) => Store.join(node, 0)))
  await Store.awaitHolders(holders)

  const withThree = new Map<string, number>()
  let running = holders.length
  for (const size of options.sizes.split(",").map(Number)) {
    while (running < size) await Store.join(running++, 0)
    for (const signal of options.signals.split(",")) {
      const rounds = await Fleet.inTurn(Array(options.rounds).keys(), () => restart(signal, options.rate))
      const seconds = median(rounds.map((round) => round.seconds))
      const share = median(rounds.map(({ bytes }) => bytes / sizeOf(0)))
      const times = rounds.map((round) => round.seconds.toFixed(1)).join(" ")
      console.log(
        `${size} nodes, ${signal}: ${seconds.toFixed(1)} s (${times}); ${(100 * share).toFixed(1)}% of the store`
      )

      const baseline = withThree.get(signal)
      if (size === holders.length) withThree.set(signal, seconds)
      else if (baseline !== undefined) {
        Goal.report(
          "at most twice the time of three nodes, and a tenth of the store",
          seconds <= 2 * baseline && share <= 0.1
        )
      }
    }
  }
  await Ballast.verify(victim, options.keys)
}
