/** Measures a replicated map of 100,000 keys on ten processes. Five workers write 1,000 keys per second between them, and
 * read as many. Halfway through, the master hands its role to the sixth worker, which must first load the whole map. */
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { machine, row } from "../Row.ts"
import { killAll, start } from "./Members.ts"

const [keys, seconds, writers, rate] = [100_000, 20, 5, 1000]

try {
  const master = await start("m0", [])
  const members = [master]
  const join = [await master("address")]
  while (members.length < 10) {
    members.push(await start(`m${members.length}`, join))
    await members.at(-1)?.("address")
  }
  await master("fill", { keys })
  for (const replica of members.slice(1, 4)) while (await replica("size") < keys) await sleep(200)
  await sleep(2000)
  const roles = await Promise.all(members.map((member) => member("role")))
  if (roles.map((role) => role[0]).join("") !== "mrrrwwwwww") throw new Error(`unexpected roles: ${roles.join()}`)
  const [closedMs, ...results] = await Promise.all([
    sleep(seconds * 500).then(() => master("transfer", "m9")).catch((error) => {
      console.error(String(error))
      return undefined
    }),
    ...members.map((member, i) =>
      member("load", { first: i * 10_000, rate: i >= 4 && i < 9 ? rate / writers : 0, seconds })
    )
  ])
  const written = results.flatMap(({ acknowledged }) => acknowledged)
  const masters = results.filter((_, i) => i === 0 || i === 9)
  const sum = (f: (result: (typeof results)[number]) => number) => results.reduce((sum, result) => sum + f(result), 0)
  const totals = {
    "updates per second": written.length / seconds,
    "failed calls": sum(({ failed }) => failed),
    "lost updates": await members[closedMs === undefined ? 0 : 9]?.("countLost", written),
    "handover pause, ms": closedMs === undefined ? "failed" : Math.round(closedMs),
    "reads served by replicas": sum(({ served }) => served.asReplica),
    "reads served by a master": sum(({ served }) => served.asMaster),
    "longest block on a master, CPU ms": Math.round(Math.max(...masters.map(({ loop }) => loop.cpuMs))),
    "longest block on a master, wall ms": Math.round(Math.max(...masters.map(({ loop }) => loop.wallMs)))
  }
  console.log(machine)
  // The third replica becomes a worker at the handover, but follows the master until the end of the run.
  console.table(
    [
      row("replica lag", "ms", results.slice(1, 4).flatMap(({ lags }) => lags)),
      // Ten processes that all start cold spend their first seconds compiling.
      row("replica lag after 5 s", "ms", results.slice(1, 4).flatMap(({ lags }) => lags.slice(5 * rate))),
      row("worker lag", "ms", results.slice(4, 9).flatMap(({ lags }) => lags))
    ],
    ["name", "unit", "n", "p50", "p99", "max"]
  )
  console.table(totals)
  const passed = closedMs !== undefined && totals["lost updates"] === 0 && totals["reads served by a master"] === 0
  if (!passed) process.exitCode = 1
} finally {
  killAll()
}
