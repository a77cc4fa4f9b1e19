/** Measures a listing behind deleted keys, calls at ten times the store's capacity, and the memory for large values. */
import { setTimeout as sleep } from "node:timers/promises"
import { maxValueBytes } from "../../../src/contract/protocol/KvLink.ts"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { sum } from "../fleet/Figures.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import * as Ballast from "./Ballast.ts"
import * as Store from "./Store.ts"

export const defaults = {
  steps: "large,deleted,lists,writes",
  releases: `${PreviousRelease.version},current`,
  keys: 1_000_000,
  deleted: 100_000,
  seconds: 4,
  rounds: 3
}

type Options = typeof defaults

const nodes = [0, 1, 2]
const liveKeys = 10_000
/** Enough for each call that the store, rather than HTTP, limits the rate. */
const operations = { lists: 25, writes: 100 }
/** Each visitor gives up after this long. */
const patienceMs = 2000

const putLarge = async (): Promise<void> => {
  const memory = (field: string) =>
    nodes.flatMap(Fleet.pidsOf).map((pid) => {
      const kilobytes = new RegExp(`^${field}:\\s+(\\d+)`, "m").exec(KernelFiles.read(`/proc/${pid}/status`))?.[1]
      return Math.round(Number(kilobytes) * 1024 / 1e6)
    }).join(", ")
  const before = memory("VmRSS")
  for (const key of "abcd") {
    const reply = await Fleet.admin(0, `/system/kv/value?namespace=large&key=${key}`, key.repeat(maxValueBytes), "PUT")
    if (reply.status !== 200) throw new Error(Fleet.describe(reply))
  }
  console.log(`  four large values through n0: from ${before} MB to a peak of ${memory("VmHWM")} MB`)
}

const listBehindDeleted = async ({ deleted }: Options): Promise<void> => {
  const measure = async () => {
    const replies = await Fleet.inTurn(Array(41).keys(), () => Store.send(0, { task: "firstPage" }))
    return { ms: median(replies.map(({ ms }) => ms)), keys: Number(replies[0]?.body) }
  }
  await measure()
  const usual = await measure()
  await Store.sweep(0, "bury", deleted)
  const { keys, ms } = await measure()
  const title = `a page behind ${deleted} deleted keys has ${keys} keys, and takes ${
    (ms / usual.ms).toFixed(2)
  } times as long`
  Goal.report(title, keys === usual.keys && ms <= 2 * usual.ms)
}

/** Returns the share of the capacity that succeeded, and how much slower a call is two seconds after the burst. */
const flood = async (task: keyof typeof operations, { seconds }: Options) => {
  const body = JSON.stringify({ task, keys: liveKeys, count: operations[task] })
  let turn = 0
  const call = async (): Promise<number> => {
    const signal = AbortSignal.timeout(patienceMs)
    const { ms, status } = await Fleet.request(
      turn++ % nodes.length,
      `/function/${Store.name}`,
      body,
      {},
      "POST",
      signal
    )
    return status === 200 ? ms : Infinity
  }

  const from = Date.now()
  const times: Array<number> = []
  await Promise.all(Array.from({ length: 12 }, async () => {
    while (Date.now() < from + 1000 * seconds) times.push(await call())
  }))

  const began = Date.now()
  const progress = (): number => Math.min(1, (Date.now() - began) / (1000 * seconds))
  for (let sent = 0; progress() < 1; await sleep(5)) for (; sent < 10 * times.length * progress(); sent++) void call()
  await sleep(2000)
  const slowdown = median(await Fleet.inTurn(nodes, call)) / median(times)

  const total = async (query: Store.Task) => sum(await Fleet.inTurn(nodes, (node) => Store.call(node, query)))
  await waitUntil("the backlog is gone", async () => await sleep(500) ?? await total({ task: "unfinished" }) === 0)
  const rateAt = async (from: number) => await total({ task: "succeeded", from, to: from + 1000 * seconds }) / seconds
  const capacity = await rateAt(from)
  const share = await rateAt(began) / capacity
  console.log(
    `  ${task}: ${capacity.toFixed(0)} a second, and ${(100 * share).toFixed(0)}% of that in overload;`,
    `a call then took ${slowdown.toFixed(1)} times the ${median(times).toFixed(0)} ms of full load`
  )
  return { share, slowdown }
}

export const run = async (options: Options): Promise<void> => {
  for (const release of options.releases.split(",")) {
    const entry = Store.entryOf(release)
    const start = () => Promise.all(nodes.map((node) => Fleet.start(node, "required", { isRoot: false, entry })))
    console.log(release)
    await start()
    await Store.deploy(0, Store.name, nodes.length)
    await Store.sweep(0, "fill", liveKeys)
    await Store.awaitHolders(nodes)
    await Store.kill(nodes)
    Ballast.add(nodes, options.keys)
    await start()
    await Store.awaitHolders(nodes)
    await Store.awaitVerified(0)
    await Store.awaitInstances(nodes)

    for (const step of options.steps.split(",")) {
      if (step === "large") await putLarge()
      if (step === "deleted") await listBehindDeleted(options)
      if (step !== "lists" && step !== "writes") continue
      const rounds = await Fleet.inTurn(
        Array(release === "current" ? options.rounds : 1).keys(),
        () => flood(step, options)
      )
      Goal.report(`${step} keep 80% of the capacity`, median(rounds.map(({ share }) => share)) >= 0.8)
      Goal.report(`${step} are normal after two seconds`, median(rounds.map(({ slowdown }) => slowdown)) <= 2)
    }
    await Store.discard()
  }
}
