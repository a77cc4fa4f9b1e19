/** Compares crash detection and its traffic with the previous release, in virtual time.
 *
 * Usage: npm run bench -- detection [--seeds 200] [--sizes 9,30,100]
 *
 * A killed member's machine refuses connections, and a vanished one is silent. The time lasts until every survivor has
 * reported every failure. Bytes are the datagrams and streams that a survivor sends in the minute after the crash. */
import { parseArgs } from "node:util"
import * as Params from "../../src/library/swim/Params.ts"
import * as Prng from "../../src/library/swim/Prng.ts"
import * as Plan from "../../src/testing/simulator/Plan.ts"
import * as Scenarios from "../../src/testing/simulator/Scenarios.ts"
import { type Observer, Simulation } from "../../src/testing/simulator/Simulation.ts"
import * as Releases from "../simulation/network/Releases.ts"
import * as PreviousRelease from "../tools/PreviousRelease.ts"
import * as Goal from "./Goal.ts"
import { median } from "./Row.ts"

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "200" },
    sizes: { type: "string", default: "9,30,100" }
  }
})

interface Case {
  readonly size: number
  readonly lost: number
  readonly how: "killed" | "vanished"
}

const crashAt = 15_000
const trafficFor = 60_000
const patience = 600_000
const tolerance = 1.05

const planOf = ({ how, lost, size }: Case, seed: number): Plan.Plan => {
  const victims = Scenarios.sample(Prng.make(seed), lost, size)
  const crash: Plan.Action = { _tag: "Crash", at: crashAt, nodes: victims }
  return {
    name: "detection",
    seed,
    nodes: size,
    profile: "lan",
    settings: "shoal",
    params: {},
    network: Plan.calm,
    actions: how === "killed" ? [crash] : [crash, { _tag: "Isolate", at: crashAt, nodes: victims }],
    duration: patience,
    untilKnown: false,
    converges: false,
    anomalous: victims
  }
}

const measure = (release: Releases.Release, crash: Case, seed: number) => {
  const plan = planOf(crash, seed)
  const survivors = crash.size - crash.lost
  let unreported = survivors * crash.lost
  let lastReportAt = crashAt
  const onEvent: Observer["onEvent"] = (_, event) => {
    if (event._tag !== "Failed") return
    if (simulation.find(event.member.address)?.up === true) {
      throw new Error(`seed ${seed}: a survivor was declared dead`)
    }
    unreported--
    lastReportAt = simulation.now
  }
  const step = release.Swim.step
  const simulation: Simulation = new Simulation({ plan, params: Params.lan, step, observers: [{ onEvent }] })
  const sent = () => simulation.nodes.reduce((sum, { bytes, streamBytes }) => sum + bytes + streamBytes, 0)

  simulation.run(crashAt)
  const sentBefore = sent()
  simulation.run(crashAt + trafficFor)
  const bytes = (sent() - sentBefore) / survivors / (trafficFor / 1000)

  while (unreported > 0 && simulation.now < patience) simulation.run(simulation.now + 1000)
  if (unreported > 0) throw new Error(`seed ${seed}: ${unreported} failures were never reported`)
  return { seconds: (lastReportAt - crashAt) / 1000, bytes }
}

const seeds = Scenarios.range(1, 1 + Number(values.seeds))

const summarize = (release: Releases.Release, crash: Case) => {
  const runs = seeds.map((seed) => measure(release, crash, seed))
  return { seconds: median(runs.map(({ seconds }) => seconds)), bytes: median(runs.map(({ bytes }) => bytes)) }
}

const cases = values.sizes.split(",").map(Number).flatMap((size): ReadonlyArray<Case> => [
  { size, lost: 0, how: "killed" },
  ...[1, Math.floor(size / 2)].flatMap((lost) => (["killed", "vanished"] as const).map((how) => ({ size, lost, how })))
])

const previous = await Releases.load(PreviousRelease.version)
let isMet = true
console.log(`Medians of ${seeds.length} runs, for this checkout and then ${PreviousRelease.version}`)
for (const crash of cases) {
  const now = summarize(Releases.current, crash)
  const then = summarize(previous, crash)
  isMet &&= now.seconds <= tolerance * then.seconds && now.bytes <= tolerance * then.bytes
  console.log(
    `${crash.lost} of ${crash.size} ${crash.how}: ${now.seconds.toFixed(2)} and ${then.seconds.toFixed(2)} s, ` +
      `${now.bytes.toFixed(0)} and ${then.bytes.toFixed(0)} bytes per member and second`
  )
}
Goal.report(`time and bytes within 5% of ${PreviousRelease.version}`, isMet)
