/** Runs the simulations of a flapping link and of a zone's outage. Prints one JSON object of figures. */
import * as Conditions from "../../simulation/network/Conditions.ts"
import * as Outage from "../../simulation/outage/Outage.ts"

let flapping = 0
let outage = 0
for (let seed = 1; seed <= 200; seed++) {
  if ((await Conditions.run("flapping", { seed })).length > 0) flapping++
  if (Outage.run({ seed, size: 9, cut: 3 }).length > 0) outage++
}
console.log(JSON.stringify({ "false failures, flapping link": flapping, "false failures, zone outage": outage }))
