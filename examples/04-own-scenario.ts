/** Defines a custom simulator scenario, with its own members, protocol settings, network and faults.
 *
 * A shop runs seven members in two racks. One rack loses its uplink for a minute while a till restarts, and the cluster
 * must then converge. The three runs cover half an hour of virtual time but finish in moments.
 *
 * Run: node examples/04-own-scenario.ts
 *
 * Expected output (deterministic):
 *   run 1: no violation; views diverged during the partition; converged within 30 s: yes
 *   run 2: no violation; views diverged during the partition; converged within 30 s: yes
 *   run 3: no violation; views diverged during the partition; converged within 30 s: yes
 *   shop: 3 runs, 7 members at the start, lan, shoal, loss 5 %, seeds from 1
 */
import { Plan, Report, Series, Trial } from "shoal/testing"

const minute = 60_000
const members = ["till-1", "till-2", "till-3", "stock", "office", "kitchen", "door"]
const upperRack = [0, 1, 2]

/** `shoal simulate --plan FILE` accepts the same structure as JSON. */
const plan = (seed: number): Plan.Plan => ({
  name: "shop",
  seed,
  nodes: members.length,
  profile: "lan",
  settings: "shoal",
  params: { pushPullInterval: 10_000 },
  network: { ...Plan.calm, latency: { _tag: "Lognormal", median: 1, sigma: 0.5 }, loss: 0.05, mtu: 1500 },
  actions: [
    { _tag: "Partition", at: minute, groups: [upperRack] },
    { _tag: "Crash", at: 1.5 * minute, nodes: [1] },
    { _tag: "Restart", at: 1.6 * minute, nodes: [1], seeds: [0, 3] },
    { _tag: "Heal", at: 2 * minute },
    { _tag: "SetMeta", at: 5 * minute, node: 3, bytes: 32 }
  ],
  duration: 10 * minute,
  untilKnown: false,
  converges: true,
  anomalous: []
})

const problem = Plan.problem(plan(1))
if (problem !== undefined) throw new Error(problem)

const series = Series.make(plan(1))
for (const seed of [1, 2, 3]) {
  const outcome = Trial.run({
    plan: plan(seed),
    bytes: true,
    identity: (index) => ({
      id: members[index] ?? `member-${index}`,
      address: { host: `192.168.${upperRack.includes(index) ? 1 : 2}.${index + 1}`, port: 7946 },
      meta: new TextEncoder().encode(`rack=${upperRack.includes(index) ? "upper" : "lower"}`)
    })
  })
  Series.add(series, outcome)
  const [violation] = outcome.violations
  // Each point samples the number of distinct membership views, every few hundred virtual milliseconds.
  const during = outcome.points.filter(({ at }) => at > minute && at < 2 * minute)
  const after = outcome.points.filter(({ at }) => at > 2 * minute + 30_000 && at < 4 * minute)
  console.log([
    `run ${seed}: ${violation === undefined ? "no violation" : violation.what}`,
    during.some(({ views }) => views > 1) ? "views diverged during the partition" : "no split",
    `converged within 30 s: ${after.every(({ views }) => views === 1) ? "yes" : "no"}`
  ].join("; "))
}
console.log(Report.title(series))
