/** Usage: `npm run sim -- large [NODES] [FUNCTIONS]`. Throws unless the cluster converges after a deploy, a failover
 * and a partition. It also prints each role's costs, because building a large cluster takes too long to do twice. */
import process from "node:process"
import * as Costs from "./Costs.ts"
import { Fleet } from "./Fleet.ts"
import { awaitServed, deployEverywhere } from "./Trouble.ts"

const [size = 100, functions = 100] = process.argv.slice(2).map(Number)
const fleet = new Fleet()
fleet.joinTimeoutMs += 50 * functions

const step = (name: string, run: () => unknown): void => {
  const began = fleet.world.now
  run()
  const [cpu, mb] = [process.cpuUsage().user / 1e6, process.memoryUsage.rss() / 1e6].map(Math.round)
  console.log(`${name}: ${((fleet.world.now - began) / 1000).toFixed(1)} s (so far ${cpu} s of CPU, ${mb} MB)`)
}

/** Waits until every node knows `count` functions. */
const awaitCount = (count: number): void =>
  void fleet.everywhere("list every function", (machine) => fleet.functionCount(machine) === count)

step("deploy the functions", () => {
  fleet.growTo(1)
  // Sharing one bundle leaves the memory for the records, which every node stores.
  for (let i = 0; i < functions; i++) {
    fleet.until("accept a deploy", () => fleet.tryDeploy(1, `f${i}`, "same").status === 200)
  }
})
step("join", () => {
  fleet.growTo(size)
  awaitCount(functions)
})
const measure = (name: Costs.Name): void => console.log(Costs.format(name, Costs.measure(fleet, name)))

step("settle", () => Costs.prepare(fleet))
step(`costs in ${Costs.legend}`, () => {
  for (const name of ["idle", "join", "deploy", "cold call", "job"] as const) measure(name)
})
step("deploy", () => deployEverywhere(fleet, size, "first"))
step("failover", () => {
  measure("failover")
  awaitServed(fleet, "hello", "after the failover")
})
const [master = 0] = fleet.withRole("master")
// Without the master, so small a side would first have to detect nearly every other node's failure.
const minority = fleet.running.filter((machine) => machine === master || machine % 20 === 0)
step("partition", () => {
  fleet.separate(minority, fleet.running.filter((machine) => !minority.includes(machine)))
  fleet.until("elect a second master", () => fleet.withRole("master").length > 1)
  fleet.until("accept a deploy", () => fleet.tryDeploy(21, "majority", "majority").status === 200)
  fleet.until("accept a deploy", () => fleet.tryDeploy(20, "minority", "minority").status === 200, 600_000)
})
step("heal", () => {
  fleet.net.heal()
  awaitCount(functions + 4)
  fleet.until("agree on a master", () => fleet.hasOneMaster)
  for (const name of ["majority", "minority"]) awaitServed(fleet, name, name)
  deployEverywhere(fleet, size, "third")
})
