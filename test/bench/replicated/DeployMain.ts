/** Fills a map on three members, starts three of a new release, and stops the first three together.
 *
 * Usage: npm run bench -- replicated-deploy [--keys 1000000] [--bytes SIZE] [--rate 10mbit] [--ready]. `--bytes` pads
 * the keys to that total. `--rate` limits each member's link, and needs `unshare --net --mount`. `--ready` waits for
 * the new members first. */
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { parseArgs } from "node:util"
import * as Hosts from "../../simulation/replicated/Hosts.ts"
import { machine } from "../Row.ts"
import { killAll, start } from "./Members.ts"

const { values: { bytes, rate, ready, ...values } } = parseArgs({
  options: {
    keys: { type: "string", default: "1000000" },
    bytes: { type: "string", default: "0" },
    rate: { type: "string" },
    ready: { type: "boolean" }
  }
})
const keys = Number(values.keys)
const join: Array<string> = []

const startAll = async (names: string, RELEASE: string) => {
  const members = []
  for (const name of names) {
    const launcher = rate === undefined ? [] : ["ip", ...Hosts.open(name)]
    if (rate !== undefined && RELEASE === "green") Hosts.limit(name, rate)
    const member = await start(
      name,
      join,
      { RELEASE, ...(rate && { BIND: `${Hosts.addressOf(name)}:7946` }) },
      launcher
    )
    join.push(await member("address"))
    await member("watch")
    members.push(member)
  }
  return members
}

try {
  if (rate !== undefined) Hosts.setUp()
  const blue = await startAll("abc", "blue")
  await Promise.all(blue.map((member) => member("ready")))
  await blue[0]?.("fill", { keys, length: Math.ceil(Number(bytes) / keys) })
  for (const member of blue.slice(1)) while (await member("count") < keys) await sleep(200)
  if (rate !== undefined) { for (const name of "abc") Hosts.limit(name, rate) }
  const began = performance.now()
  const green = await startAll("xyz", "green")
  await (ready ? Promise.all(green.map((member) => member("ready"))) : sleep(1000))
  const stoppedAt = performance.now()
  const blocks: Array<{ cpuMs: number; stepMs: number } | undefined> = await Promise.all(
    blue.map((member) => member("stop"))
  )
  const seconds = { "start the new members": stoppedAt - began, "stop the old members": performance.now() - stoppedAt }
  const counts = await Promise.all(green.map((member) => member("count")))
  blocks.push(...await Promise.all(green.map((member) => member("longestBlock"))))
  console.log(machine)
  console.table({
    ...Object.fromEntries(Object.entries(seconds).map(([step, ms]) => [`${step}, s`, Math.round(ms / 100) / 10])),
    "lost keys": keys - Math.min(...counts),
    "longest block on each member, CPU ms": blocks.map((block) => block?.cpuMs.toFixed()).join(" "),
    "the same, without major garbage collections": blocks.map((block) => block?.stepMs.toFixed()).join(" ")
  })
  if (counts.some((count) => count !== keys)) process.exitCode = 1
} finally {
  killAll()
}
