/** Searches for bugs by simulation: `npm run sim -- sweep [--seeds N --control N --from S --only NAME]`.
 *
 * Covers the control plane (`--only control`, with `--trace` for details), the membership scenarios and upgrades
 * (`--only releases`). A failing membership seed is shrunk and saved in `test/simulation/regressions/`, which
 * `Scenarios.long.test.ts` replays. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { parseArgs } from "node:util"
import * as Experiment from "../../src/testing/simulator/Experiment.ts"
import type * as Plan from "../../src/testing/simulator/Plan.ts"
import * as Regression from "../../src/testing/simulator/Regression.ts"
import * as Report from "../../src/testing/simulator/Report.ts"
import * as Scenarios from "../../src/testing/simulator/Scenarios.ts"
import type { Step } from "../../src/testing/simulator/Simulation.ts"
import { UpgradeTrial } from "../platform/upgrade/UpgradeTrial.ts"
import * as ControlTrial from "./control/ControlTrial.ts"
import * as Parallel from "./control/Parallel.ts"
import * as Sweep from "./control/Sweep.ts"
import * as Releases from "./network/Releases.ts"

const usage = `npm run sim -- sweep [FLAGS]

  --only NAMES   control, releases, or scenarios of \`shoal simulate --list\`, with commas between them (default: all)
  --control N    seeds of the control plane (default 1000, or --seeds with --only control)
  --releases N   seeds of releases of the platform (default 1000, or --seeds with --only releases)
  --seeds N      seeds of the membership, shared by its scenarios (default 2000)
  --from S       the first seed (default 1)
  --mixed V      in the membership scenarios, run about half of the members on V, the previous release
  --trace        with --only control: one seed, and everything that happened
`

const { values } = parseArgs({
  options: {
    seeds: { type: "string" },
    control: { type: "string" },
    releases: { type: "string" },
    from: { type: "string", default: "1" },
    only: { type: "string" },
    mixed: { type: "string" },
    trace: { type: "boolean", default: false },
    help: { type: "boolean", default: false }
  }
})
if (values.help) {
  process.stdout.write(usage)
  process.exit(0)
}

const sizes = [3, 5, 10, 30]
const deliverySizes = [3, 4, 5, 8]
const losses = [0, 0.02, 0.1]

/** Each scenario's seed count relative to `chaos`, with overrides that shorten slow scenarios. */
const shares: Record<string, { readonly share: number; readonly request?: Partial<Scenarios.Request> }> = {
  chaos: { share: 12 },
  delivery: { share: 4 },
  flood: { share: 1, request: { nodes: 30 } },
  "mass-restart": { share: 1, request: { nodes: 30 } },
  slow: { share: 1, request: { nodes: 32, duration: 60_000 } },
  storm: { share: 0.5 },
  asymmetric: { share: 1, request: { nodes: 30 } },
  "flip-flop": { share: 1, request: { nodes: 30 } }
}

/** Varies cluster size and loss by seed. Every fourth seed uses different protocol settings. */
const planOf = (scenario: Scenarios.Scenario, seed: number): Plan.Plan => {
  const request = {
    nodes: (scenario.name === "delivery" ? deliverySizes : sizes)[seed % sizes.length],
    seed,
    profile: seed % 7 === 0 ? "local" : seed % 11 === 0 ? "wan" : "lan",
    ...(scenario.name === "chaos" ? {} : { network: { loss: losses[seed % losses.length] ?? 0 } }),
    ...shares[scenario.name]?.request
  } as const
  return scenario.plan(request)
}

const seeds = Number(values.seeds ?? 2000)
const controls = Number(values.control ?? (values.only === "control" ? values.seeds : undefined) ?? 1000)
const releases = Number(values.releases ?? (values.only === "releases" ? values.seeds : undefined) ?? 1000)
const from = Number(values.from)
const wanted = (name: string): boolean => values.only === undefined || values.only.split(",").includes(name)
const scenarios = Scenarios.all.filter(({ name }) => wanted(name))
const isKnown = scenarios.length > 0 || wanted("control") || wanted("releases")
if (!isKnown || !(seeds > 0) || !(controls >= 0) || !(releases >= 0) || !Number.isInteger(from)) {
  process.stderr.write(`sweep: there is no scenario ${values.only}, or no such number of seeds\n\n${usage}`)
  process.exit(2)
}
const shareOf = ({ name }: Scenarios.Scenario): number => shares[name]?.share ?? 1
const whole = scenarios.reduce((sum, scenario) => sum + shareOf(scenario), 0)
let total = 0
let failed = 0

/** Updates the progress line on a terminal. */
const progress = (text: string): void => {
  if (process.stderr.isTTY) process.stderr.write(`\r\u001b[K${text}`)
}

/** Runs the control plane seeds and prints how to reproduce any failures. */
const sweepControl = async (): Promise<void> => {
  const began = performance.now()
  const line = (sum: Sweep.Summary): string =>
    `${"control".padEnd(16)} ${String(sum.seeds).padStart(5)} seeds  ${
      ((performance.now() - began) / 1000).toFixed(1).padStart(6)
    } s  ` +
    `${Report.time(sum.virtualMs)} of virtual time, ${sum.failures.length} failed, ${sum.acknowledged} deploys, ` +
    `${sum.reigns} changes of reign, ${sum.handovers} handovers, well again within ${Report.time(sum.healedAfter)}\n`
  const onProgress = (done: number): void => progress(`control: ${done} of ${controls} seeds`)
  const { failures, ...rest } = await Parallel.run({ from, seeds: controls, onFailure: printFailure, onProgress })
  progress("")
  process.stdout.write(line({ ...rest, failures }))
  total += rest.seeds
  failed += failures.length
}

const printFailure = ({ seed, violations }: Sweep.Summary["failures"][number]): void => {
  progress("")
  for (const violation of violations.slice(0, 3)) process.stdout.write(`  seed ${seed}: ${violation}\n`)
  process.stdout.write(`  again: ${Sweep.again(seed)}\n`)
}

const showControl = (seed: number): void => {
  const { faults, trace, violations } = ControlTrial.run({ seed })
  for (const line of [...faults, ...trace, ...violations]) process.stdout.write(`${line}\n`)
  total++
  if (violations.length > 0) failed++
}

const sweepReleases = (): void => {
  const began = performance.now()
  const failures: Array<string> = []
  for (let seed = from; seed < from + releases; seed++) {
    if (seed % 10 === 0) progress(`releases: ${seed - from} of ${releases} seeds`)
    const { violations } = new UpgradeTrial({ seed }).run().checks
    if (violations.length > 0) failures.push(`  seed ${seed}: ${violations[0]}\n`)
  }
  progress("")
  total += releases
  failed += failures.length
  const seconds = ((performance.now() - began) / 1000).toFixed(1)
  const line = `${"releases".padEnd(16)} ${String(releases).padStart(5)} seeds  ${seconds.padStart(6)} s  `
  process.stdout.write(`${line}${failures.length} failed\n${failures.slice(0, 10).join("")}`)
}

const mixWith = (old: Releases.Release): Step => (swim, input, out) =>
  (swim.self.bootId % 2 === 0 ? old : Releases.current).Swim.step(swim, input, out)

const step = values.mixed === undefined ? undefined : mixWith(await Releases.load(values.mixed))

if (wanted("control") && controls > 0) {
  if (values.trace) showControl(from)
  else await sweepControl()
}
if (wanted("releases")) sweepReleases()
for (const scenario of scenarios) {
  const runs = Math.max(1, Math.ceil(seeds * shareOf(scenario) / whole))
  const experiment = new Experiment.Experiment({
    plan: (seed) => planOf(scenario, seed),
    seed: from,
    runs,
    step,
    bytes: scenario.name === "chaos"
  })
  const began = performance.now()
  while (!experiment.advance()) progress(`${scenario.name}: ${experiment.progress.done} of ${runs} seeds`)
  progress("")
  const { series } = experiment
  total += runs
  failed += series.failures.length
  const seconds = ((performance.now() - began) / 1000).toFixed(1)
  process.stdout.write(
    `${scenario.name.padEnd(16)} ${String(runs).padStart(5)} seeds  ${seconds.padStart(6)} s  ` +
      `${Report.time(series.lasted)} of virtual time, ${series.failures.length} failed, ` +
      `${series.falseDeaths} false deaths in ${series.memberHours.toFixed(1)} member-hours\n`
  )
  for (const line of Report.failures(series).slice(0, 10)) process.stdout.write(`  ${line}\n`)
  const shrunk = experiment.shrunk()
  if (shrunk === undefined) continue
  const file = Path.join(import.meta.dirname, "regressions", Regression.fileName(shrunk.regression))
  Fs.writeFileSync(file, `${JSON.stringify(shrunk.regression, null, 2)}\n`)
  for (const line of Report.story(shrunk.regression.plan)) process.stdout.write(`    ${line}\n`)
  process.stdout.write(`  again: npx --no-install shoal simulate --plan ${Path.relative(process.cwd(), file)}\n`)
}
process.stdout.write(`${total} seeds, ${failed} failed\n`)
process.exit(failed === 0 ? 0 : 1)
