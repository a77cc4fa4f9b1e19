/** A node follows its CA's advice, and recovers from a lost account and a wrong clock. The tests run in order. */
import { afterAll, afterEach, beforeAll, expect, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { Listed } from "../../../src/platform/certificates/CertificateSchemas.ts"
import * as CaProxy from "../../platform/certificates/CaProxy.ts"
import { Pebble } from "../../platform/certificates/Pebble.ts"
import { ended, LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

const day = 86_400_000

let cluster: LocalCluster
let ca: Awaited<ReturnType<typeof CaProxy.start>>
let node: Node

const startPebble = async () => {
  const pebble = await Pebble.start()
  pebble.targets = () => [/"public":"([^"]+)"/.exec(node.stdout)?.[1] ?? ""]
  return pebble
}

beforeAll(async () => {
  ca = await CaProxy.start(await startPebble())
  cluster = await LocalCluster.empty({
    args: ["--public", "127.0.0.1:0", "--admin-domain", "admin.test"],
    env: { ...ca.env, SHOAL_KEY: randomBytes(32).toString("base64") }
  })
})
afterEach(({ task }) => void (task.result?.state === "fail" && console.error(node.stderr)))
afterAll(() => Promise.all([cluster.stop(), ca.pebble.stop(), ca.stop()]))

/** Starts or restarts the node, which makes it ask for renewal information at once. */
const restart = async (env: Record<string, string> = {}): Promise<void> => {
  for (const old of cluster.alive) {
    old.kill("SIGKILL")
    await ended(old)
  }
  node = await cluster.add("n1", { env })
  node.headers = { authorization: `Bearer ${Fs.readFileSync(Path.join(node.dataDir, "admin-token"), "utf8").trim()}` }
  await waitUntil("the node is ready", async () => (await node.call("/readyz")).status === 200)
}

const statusWhen = (matches: (listed: Listed) => boolean): Promise<Listed> =>
  waitUntil("the certificate's status changes", async () => {
    const [listed] = await node.json<Array<Listed>>("/system/certificates")
    return listed !== undefined && !listed.ordering && matches(listed) && listed
  })

const doctorSays = (text: string) =>
  waitUntil(`doctor reports "${text}"`, async () => (await node.call("/system/doctor")).body.includes(text))

const daysUntilOrder = ({ nextOrderAt }: Listed): number =>
  Math.round((Date.parse(nextOrderAt ?? "") - Date.now()) / day)

it("waits as long as the CA asks, and reports missing renewal information", async () => {
  await restart()
  expect(daysUntilOrder(await statusWhen(({ status }) => status === "valid"))).toBe(60)
  expect(ca.waitsMs).toHaveLength(1)
  expect(ca.waitsMs[0]).toBeGreaterThan(990)
  await doctorSays("no advice today")
})

it("renews early, and only once, if the CA's window has passed", async () => {
  ca.window = [-2 * day, -day]
  await restart()
  await waitUntil("a second order", () => ca.pebble.orders === 2)
  await statusWhen((listed) => daysUntilOrder(listed) === 60)
  expect(ca.replaces).toEqual([ca.asked[0]])
  expect(ca.asked).toHaveLength(2)
})

it("schedules the renewal within the CA's window", async () => {
  ca.window = [30 * day, 30.1 * day]
  await restart()
  await statusWhen((listed) => daysUntilOrder(listed) === 30)
})

it("registers again at once after the CA loses the account", async () => {
  const renew = async () =>
    expect(await shoal(["cert", "renew", "admin.test", "--server", node.http])).toMatchObject({ code: 0 })
  await renew()
  await ca.pebble.stop()
  ca.pebble = await startPebble()
  ca.refusesReplaces = true
  await renew()
  expect(node.stderr).not.toContain("could not obtain a certificate")
})

it("orders nothing while its clock is a year ahead", async () => {
  const before = await statusWhen(() => true)
  const shift = Path.join(cluster.folder, "shift.cjs")
  Fs.writeFileSync(shift, `const now = Date.now; Date.now = () => now() + ${365 * day}`)
  ca.window = undefined
  await restart({ NODE_OPTIONS: `--require ${shift}` })
  await doctorSays("the clock is 365d ahead of the CA's")
  await doctorSays("no advice today")
  await restart()
  expect(await statusWhen(() => true)).toEqual(before)
  expect(ca.pebble.orders).toBe(1)
})
