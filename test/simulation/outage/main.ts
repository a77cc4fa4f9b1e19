/** Checks that a zone's outage makes no member of the larger side report another as failed.
 *
 * Usage: npm run sim -- outage [--seeds 200] [--from 1] [--cuts 2/9,3/9,4/9,10/30,33/100] [--loss 0.1]
 *
 * `--old VERSION` runs every member on the previous release, and `--mixed VERSION` the members that are cut off. */
import process from "node:process"
import { parseArgs } from "node:util"
import * as Releases from "../network/Releases.ts"
import * as Outage from "./Outage.ts"

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "200" },
    from: { type: "string", default: "1" },
    cuts: { type: "string", default: "2/9,3/9,4/9,10/30,33/100" },
    loss: { type: "string", default: "0" },
    old: { type: "string" },
    mixed: { type: "string" }
  }
})

const seeds = Array.from({ length: Number(values.seeds) }, (_, index) => Number(values.from) + index)
const cuts = values.cuts.split(",").map((text) => text.split("/").map(Number))
if (seeds.length === 0 || !cuts.every(([cut = 0, size = 0]) => cut > 0 && size > 2 * cut)) {
  console.error("nothing to run; pass a positive --seeds, and --cuts with minorities such as 3/9")
  process.exit(2)
}

const loss = Number(values.loss)
if (!(loss >= 0 && loss < 1)) {
  console.error("--loss must be a share of the packets, such as 0.1")
  process.exit(2)
}

const version = values.old ?? values.mixed
const minority = version === undefined ? undefined : await Releases.load(version)
const majority = values.old === undefined ? undefined : minority

let total = 0
for (const [cut = 0, size = 0] of cuts) {
  const failures = seeds.flatMap((seed) => Outage.run({ seed, size, cut, loss, minority, majority }).slice(0, 1))
  for (const failure of failures.slice(0, 5)) console.log(failure)
  console.log(`${cut} of ${size}: ${failures.length} of ${seeds.length} seeds failed`)
  total += failures.length
}
if (total > 0) console.log("replay: add --cuts CUT/SIZE --seeds 1 --from SEED")
process.exit(total > 0 ? 1 : 0)
