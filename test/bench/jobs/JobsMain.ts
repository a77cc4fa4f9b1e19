/** Benchmarks the embedded job store: `npm run bench -- jobs [--only NAME,NAME --rounds N --jobs N]`. Requires
 * `redis-server` and `h2load`. */
import { once } from "node:events"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { parseArgs } from "node:util"
import * as Programs from "../../tools/Programs.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { machine, median } from "../Row.ts"
import * as Contestants from "./Contestants.ts"

const { values } = parseArgs({
  options: {
    only: { type: "string", default: "throughput,latency,backlog" },
    rounds: { type: "string", default: "3" },
    jobs: { type: "string", default: "9000" }
  }
})

const print = (name: string, value: string): void => console.log(`${name.padEnd(44)}${value}`)

const entrants = {
  "BullMQ as a library": () => Contestants.bullMq("library"),
  "embedded store as a library": Contestants.embedded,
  "BullMQ behind an HTTP server": () => Contestants.bullMq("http"),
  "Shoal, HTTP to function, 1 node": () => Contestants.shoal(1),
  "Shoal, HTTP to function, 3 nodes": () => Contestants.shoal(3)
}

/** The contestants take turns, and the first two rounds warm them up. */
const throughput = async (): Promise<void> => {
  const jobs = Number(values.jobs)
  const started: Array<Contestants.Contestant & { name: string; rates: Array<number> }> = []
  try {
    for (const [name, start] of Object.entries(entrants)) started.push({ ...await start(), name, rates: [] })
    for (let round = -1; round <= Number(values.rounds); round++) {
      for (const { process, rates } of started) {
        const start = performance.now()
        await process(jobs)
        if (round > 0) rates.push(jobs / (performance.now() - start) * 1000)
      }
    }
  } finally {
    for (const { stop } of started) await stop()
  }
  const control = median(started[0]?.rates ?? [])
  for (const { name, rates } of started) {
    print(
      name,
      `${median(rates).toFixed(0)} jobs/s, ${(median(rates) / control).toFixed(2)}x (${
        rates.map(Math.round).join(", ")
      })`
    )
  }
}

/** Measures the time from sending the request to the first line of a warm function. */
const latency = async (): Promise<void> => {
  const sink = Http.createServer((request, response) =>
    void text(request).then((time) => {
      response.end()
      sink.emit("started", BigInt(time))
    })
  ).listen(0, "127.0.0.1")
  await once(sink, "listening")
  const body = `http://127.0.0.1:${(sink.address() as AddressInfo).port}/`
  for (const size of [1, 3]) {
    const { cluster, stop } = await Contestants.shoal(size)
    try {
      const samples: Array<number> = []
      for (let i = 0; i < 60; i++) {
        await sleep(50)
        const [sent, started] = [process.hrtime.bigint(), once(sink, "started")]
        await cluster.node("n1").call("/async-function/work/clock", { method: "POST", body })
        samples.push(Number((await started)[0] as bigint - sent) / 1e6)
      }
      print(
        `start when idle, ${size} node(s)`,
        `${median(samples).toFixed(1)} ms median, first job ${samples[0]?.toFixed(0)} ms`
      )
    } finally {
      await stop()
    }
  }
  sink.close()
}

const backlog = async (): Promise<void> => {
  const { cluster, stop } = await Contestants.shoal(1)
  try {
    const { http, process: { pid = 0 } } = cluster.node("n1")
    const post = (count: number) =>
      Contestants.post([`${http}/async-function/work`], count, ["-H", "x-shoal-delay: 1h"])
    let waiting = 0
    for (const target of [10_000, 55_000, 100_000]) {
      await post(target - waiting - 5000)
      const mean = await post(5000)
      waiting = target
      print(
        `${waiting} waiting jobs`,
        `${mean.toFixed(1)} ms per enqueue under load, ${ProcessTree.memory(pid).toFixed(0)} MB`
      )
    }
  } finally {
    await stop()
  }
}

const parts: Readonly<Record<string, () => Promise<void>>> = { throughput, latency, backlog }
console.log(machine)
Programs.need("h2load", ...values.only.includes("throughput") ? ["redis-server"] as const : [])
for (const name of values.only.split(",")) {
  const part = parts[name]
  if (part === undefined) throw new Error(`--only takes ${Object.keys(parts).join(", ")}`)
  await part()
}
