/** Upgrades a cluster under load, rolls it back, and measures the worst latency that this adds to a call:
 * `npm run bench -- upgrade [--nodes 5] [--rate 500]`. Exits with code 1 if a call is lost. */
import process from "node:process"
import { parseArgs } from "node:util"
import * as Package from "../../system/e2e/UpgradePackage.ts"
import { Trial } from "../../system/e2e/UpgradeTrial.ts"
import * as Goal from "../Goal.ts"
import { machine } from "../Row.ts"

const goalMs = 1000

const { values } = parseArgs({
  options: { nodes: { type: "string", default: "5" }, rate: { type: "string", default: "500" } }
})
const size = Number(values.nodes)
const perSecond = Number(values.rate)
if (![size, perSecond].every((value) => Number.isInteger(value) && value > 0)) {
  console.error("--nodes and --rate take a positive integer")
  process.exit(2)
}

const trial = await Trial.start({ size, perSecond })

const reach = async (expected: string): Promise<void> => {
  await trial.until(expected, ({ release }) => release?.phase === "over" && release.to === expected)
  const { version } = await trial.settled()
  if (version !== expected) throw new Error(`the cluster runs ${version} instead of ${expected}`)
}

try {
  await trial.offer("1.1.0", Package.named("next"))
  await reach("1.1.0")
  await trial.tell("abort")
  await reach("1.0.0")
} finally {
  await trial.stop()
}

const { answered, lateMs, latest, losses } = trial.load
console.log(`${machine}\n${answered} calls answered, ${losses.length} lost`)
for (const { why } of losses.slice(0, 10)) console.log(`  ${why}`)
console.log(`the slowest call was ${lateMs.toFixed(0)} ms late: ${latest}`)
Goal.report(`every call is less than ${goalMs} ms late`, lateMs < goalMs)
process.exitCode = answered > 0 && losses.length === 0 ? 0 : 1
