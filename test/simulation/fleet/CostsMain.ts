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

for (const size of values.sizes.split(",").map(Number)) {
  const fleet = new Fleet(Number(values.seed))
  fleet.growTo(size)
  Costs.prepare(fleet)
  const used = `${Math.round(process.cpuUsage().user / 1e6)} s of CPU and ${
    Math.round(process.memoryUsage.rss() / 1e6)
  } MB`
  console.log(`${size} nodes (${used} so far): ${Costs.legend}`)
  for (const name of values.only.split(",") as Array<Costs.Name>) {
    const measurement = Costs.measure(fleet, name)
    const { kinds } = measurement
    console.log(Costs.format(name, measurement))
    if (values.verbose) {
      console.log(`    ${[...kinds].sort((a, b) => b[1] - a[1]).map((kind) => kind.join(" ")).join(", ")}`)
    }
  }
  fleet.close()
}
