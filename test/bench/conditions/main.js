/** Parses `SCENARIO name=value...` and runs the scenario. A scenario that returns false exits with code 1. */
import * as Machines from "./Machines.js"
import * as Network from "./Network.js"
import { network } from "./Rig.js"
import { soak } from "./Soak.js"
import * as Stateful from "./Stateful.js"
import * as Visitors from "./Visitors.js"
import { volume } from "./Volume.js"
import * as Workerd from "./Workerd.js"

const scenarios = { ...Network, ...Machines, ...Stateful, ...Visitors, ...Workerd, soak, volume }
const [name, ...pairs] = process.argv.slice(2)
if (!(name in scenarios)) {
  console.error(`usage: npm run bench -- conditions ${Object.keys(scenarios).join("|")} [name=value...]`)
  process.exit(2)
}
const given = pairs.map((pair) => pair.split("=")).map(([key, value]) => [key, isNaN(value) ? value : Number(value)])
const options = { rtt: 2, loss: 0, mbit: 200, mtu: 1420, congestion: "cubic", ...Object.fromEntries(given) }
options.jitter ??= options.rtt / 50
console.log(`# ${name} ${pairs.join(" ")}`)
await network(options)
process.exit(await scenarios[name](options) === false ? 1 : 0)
