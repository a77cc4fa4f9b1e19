/** Generates load from inside another network namespace until stdin closes, then prints the results: `LoadMain.ts
 * PER_SECOND TARGETS`, where `TARGETS` is a JSON array. */
import process from "node:process"
import { Load } from "../../e2e/UpgradeLoad.ts"
import type { Target } from "./Trial.ts"

const [perSecond = "", json = ""] = process.argv.slice(2)
const targets: ReadonlyArray<Target> = JSON.parse(json)
const loads = targets.map(({ site, urls }) => new Load(urls, Number(perSecond) / targets.length, site))
process.stdin.resume().once("end", async () => {
  await Promise.all(loads.map((load) => load.stop()))
  const results = loads.map(({ answered, losses, releases }) => ({ answered, losses, releases: [...releases.keys()] }))
  process.stdout.write(JSON.stringify(results))
})
