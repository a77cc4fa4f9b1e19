/** Generates load from inside another network namespace until stdin closes, then prints the results: `LoadMain.ts
 * PER_SECOND URL...` */
import process from "node:process"
import { Load } from "../../e2e/UpgradeLoad.ts"

const [perSecond = "", ...urls] = process.argv.slice(2)
const load = new Load(urls, Number(perSecond))
process.stdin.resume().once("end", async () => {
  await load.stop()
  const { answered, lateMs, losses, releases } = load
  process.stdout.write(JSON.stringify({ answered, lateMs, losses, releases: [...releases.keys()] }))
})
