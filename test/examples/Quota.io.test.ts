/** Runs the quota service as three processes, and restarts each of them under load. */
import { assert, it } from "@effect/vitest"
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { freePort } from "../system/hosting/Calls.ts"
import { waitUntil } from "../tools/Waiting.ts"
import * as Example from "./Example.ts"
import type { Period } from "./Stalls.ts"
import * as Stalls from "./Stalls.ts"

interface Member {
  readonly name: string
  readonly gossip: string
  readonly port: number
  readonly inFlight: Set<Promise<unknown>>
  child?: ChildProcess
}

const limit = 20

const call = async ({ inFlight, port }: Member, method: string, path: string) => {
  const response = fetch(`http://127.0.0.1:${port}${path}`, { method, headers: { connection: "close" } })
    .then(async (response) => ({ status: response.status, text: await response.text() }))
  inFlight.add(response)
  return await response.finally(() => inFlight.delete(response))
}

it("the quota service holds its limit and its lease through a rolling deploy", async ({ onTestFinished }) => {
  const file = Path.join(Example.directory(), "layers/quota.ts")
  const members: Array<Member> = []
  for (const name of "abc") {
    members.push({ name, gossip: `127.0.0.1:${await freePort()}`, port: await freePort(), inFlight: new Set() })
  }
  /** The members that a load balancer would use. */
  const serving = new Set<Member>()
  const stalls: Array<Period> = []
  let log = ""
  const start = async (member: Member, release: string) => {
    const env = {
      SHOAL_NAME: member.name,
      SHOAL_BIND: member.gossip,
      SHOAL_JOIN: members.map(({ gossip }) => gossip).join(),
      SHOAL_RELEASE: release,
      PORT: String(member.port),
      LIMIT: String(limit),
      WINDOW: "1 day"
    }
    member.child = spawn(process.execPath, [`--import=${Stalls.meter}`, file], {
      env,
      stdio: ["ignore", "pipe", "inherit"]
    })
    member.child.stdout?.on("data", (text) => log += `${member.name}: ${text}`)
    await waitUntil(`${member.name} is ready`, async () => (await call(member, "GET", "/ready")).status === 200)
    // A member that is still loading is not the master, so its stalls excuse nothing.
    member.child.stdout?.on("data", (text) => stalls.push(...Stalls.parse(String(text))))
    serving.add(member)
  }
  let isRunning = true
  onTestFinished(() => {
    isRunning = false
    for (const { child } of members) child?.kill("SIGKILL")
  })
  await Promise.all(members.map((member) => start(member, "v1")))

  /** The statuses of each user's requests. A new user starts every few requests, so some are always near their limit. */
  const statuses = new Map<number, Array<number>>()
  const exports: Array<Period> = []
  const unavailable: Array<Period> = []
  let turn = 0
  const next = () => [...serving][turn++ % serving.size] ?? assert.fail("no member is serving")
  const send = async (method: string, path: string) => {
    const [response, period] = await Stalls.during(() => call(next(), method, path))
    if (response.status === 503) unavailable.push(period)
    return response
  }
  const search = async (user: number) => {
    const { status } = await send("GET", `/search/${user}`)
    statuses.set(user, [...statuses.get(user) ?? [], status])
  }
  let searches = 0
  const repeat = async (request: () => Promise<void>) => {
    while (isRunning) await request().then(() => sleep(20))
  }
  const exportOnce = async () => {
    const { status, text } = await send("POST", "/export")
    if (status === 200) exports.push(JSON.parse(text))
    else assert.oneOf(status, [409, 503])
  }
  const searchOnce = () => search(Math.floor(searches++ / limit))
  const load = Promise.all([searchOnce, searchOnce, searchOnce, exportOnce, exportOnce].map(repeat))

  for (const member of members) {
    const before = exports.length
    await waitUntil("an export has run", () => exports.length > before)
    serving.delete(member)
    await Promise.all(member.inFlight)
    const child = member.child ?? assert.fail()
    child.kill("SIGTERM")
    await once(child, "exit")
    await start(member, "v2")
  }
  isRunning = false
  await load

  // Every user has used the whole limit, the last one after these requests. A lost count would admit one more.
  while (searches % limit !== 0) await searchOnce()
  for (const user of statuses.keys()) await search(user)
  assert.deepStrictEqual(
    unavailable.filter((request) => !stalls.some(Stalls.follows(request))),
    [],
    `503 without a stall\n${log}`
  )
  for (const [user, all] of statuses) {
    if (all.includes(503)) assert.isAtMost(all.filter((status) => status === 200).length, limit)
    else assert.deepStrictEqual(all, [...Array(limit).fill(200), 429], `user ${user}\n${log}`)
  }
  assert.isAbove(statuses.size, 1)
  exports.sort((a, b) => a.start - b.start)
  exports.forEach(({ start }, index) => assert.isAtLeast(start, exports[index - 1]?.end ?? 0))
})
