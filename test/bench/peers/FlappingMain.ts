/** Runs the simulation of a flapping link. Prints one JSON object of figures. */
import * as Conditions from "../../simulation/network/Conditions.ts"

let failed = 0
for (let seed = 1; seed <= 200; seed++) {
  const violations = await Conditions.run("flapping", { seed })
  if (violations.length > 0) failed++
}
console.log(JSON.stringify({ "runs with a false failure": failed }))
