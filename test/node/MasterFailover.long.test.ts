import { assert, describe, it } from "@effect/vitest"
import type * as Schemas from "../../src/platform/api/Schemas.ts"
import * as Checks from "../simulation/lifecycle/Checks.ts"
import { Client } from "../simulation/lifecycle/Client.ts"
import { initialVersion } from "../simulation/lifecycle/Driver.ts"
import * as Faults from "../simulation/lifecycle/Faults.ts"
import * as SimDriver from "../simulation/lifecycle/SimDriver.ts"
import { Workload } from "../simulation/lifecycle/Workload.ts"

const machines = [1, 2, 3]

/** Starts three simulated nodes that share a job database and run a schedule. n1 is the master. */
const start = async () => {
  const driver = SimDriver.make(Faults.generate(1, "split-database"))
  const { hardware = assert.fail("no hardware") } = driver
  const client = new Client(driver)
  for (const machine of machines) {
    await driver.provision(machine, { version: initialVersion, key: client.key.text })
    driver.start(machine, machines.slice(0, machine - 1))
    await driver.sleep(1000)
  }
  await Checks.membership(client, { machines, functions: new Map(), log: [] })
  await new Workload(client, hardware).schedule(1, true)
  const reignAfter = async (millis: number) => {
    await driver.sleep(millis)
    return (await client.read<Schemas.Status>(3, "/system/status"))?.reign
  }
  return { client, hardware, reignAfter, first: await reignAfter(0), [Symbol.asyncDispose]: () => driver.close() }
}

describe("a master that has lost a connection", () => {
  it("hands over to the node that reaches both ends of a broken link, which can then write", async () => {
    await using cluster = await start()
    cluster.hardware.cut(1, 2)
    assert.strictEqual((await cluster.reignAfter(20_000))?.master, "n3")
    const { status } = await cluster.client.request(2, "/system/tokens", "POST", { name: "ci", scope: "read" })
    assert.strictEqual(status, 200)
  })

  it("hands over only if another node reaches the job database", async () => {
    await using cluster = await start()
    assert.strictEqual(cluster.first?.master, "n1")
    cluster.hardware.blockDatabase(machines)
    assert.deepStrictEqual(await cluster.reignAfter(20_000), cluster.first)
    cluster.hardware.blockDatabase([1, 2])
    assert.strictEqual((await cluster.reignAfter(20_000))?.master, "n3")
  })
})

describe("a node that became master while its disk was full", () => {
  it("hands over although it cannot save an epoch", async () => {
    await using cluster = await start()
    for (const machine of [1, 2]) cluster.hardware.setDisk(machine, "full")
    await cluster.client.send(1, "POST", "/system/handover", { to: "n2" })
    await cluster.client.send(1, "POST", "/system/tokens", { name: "ci", scope: "read" })
    assert.strictEqual((await cluster.reignAfter(100))?.master, "n3")
  })
})
