/** Prints the cost of each operation by role, for clusters of growing size. */
import process from "node:process"
import { parseArgs } from "node:util"
import * as Costs from "./Costs.ts"
import { Fleet } from "./Fleet.ts"

const { values } = parseArgs({
  options: {
    sizes: { type: "string", default: "10,100" },
    only: { type: "string", default: Object.keys(Costs.operations).join() },
    seed: { type: "string", default: "1" },
    verbose: { type: "boolean", default: false }
  }
})

const round = (value: number): string => value.toFixed(value < 10 ? 1 : 0)

for (const size of values.sizes.split(",").map(Number)) {
  const fleet = new Fleet(Number(values.seed))
  fleet.growTo(size)
  Costs.prepare(fleet)
  const used = `${Math.round(process.cpuUsage().user / 1e6)} s of CPU and ${
    Math.round(process.memoryUsage.rss() / 1e6)
  } MB`
  console.log(`${size} nodes (${used} so far): messages / kB / peers / open connections`)
  for (const name of values.only.split(",") as Array<Costs.Name>) {
    const { costs, kinds, seconds } = Costs.measure(fleet, name)
    const cells = Object.entries(costs).map(([role, { bytes, connections, messages, peers }]) =>
      `${role} ${[messages, bytes / 1000, peers, connections].map(round).join(" / ")}`.padEnd(34)
    )
    console.log(`  ${`${name} (${round(seconds)} s)`.padEnd(18)} ${cells.join(" ").trimEnd()}`)
    if (values.verbose) {
      console.log(`    ${[...kinds].sort((a, b) => b[1] - a[1]).map((kind) => kind.join(" ")).join(", ")}`)
    }
  }
  fleet.close()
}
