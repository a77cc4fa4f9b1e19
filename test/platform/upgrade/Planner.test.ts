import { assert, describe, it } from "@effect/vitest"
import * as NodeTasks from "../../../src/platform/upgrade/NodeTasks.ts"
import * as Planner from "../../../src/platform/upgrade/Planner.ts"
import type * as Upgrade from "../../../src/platform/upgrade/Upgrade.ts"
import type { Mode } from "./UpgradeChecks.ts"
import { type Incident, type Rules, rules, UpgradeTrial } from "./UpgradeTrial.ts"

/** Set `SHOAL_SEEDS` to run more seeds. */
const seeds = Array.from({ length: Number(process.env["SHOAL_SEEDS"] ?? 40) }, (_, i) => i + 1)
const modes: ReadonlyArray<Mode> = ["by node", "by master", "in place"]

describe("an upgrade under faults", () => {
  it("maintains P1 to P9 despite crashes, partitions, delays and operator commands", () => {
    const ends = new Map<string, number>()
    for (const seed of seeds) {
      const { end, violations } = new UpgradeTrial({ seed }).run().checks
      assert.deepStrictEqual(violations, [], `seed ${seed}`)
      ends.set(end, (ends.get(end) ?? 0) + 1)
    }
    for (const end of ["promoted judged", "promoted by-hand", "returned errors", "returned deadline", "no-traffic"]) {
      assert.isAbove(ends.get(end) ?? 0, 0, end)
    }
  })
})

/** Counts the writes in a fault-free upgrade. */
const stepsOf = (mode: Mode): number =>
  new UpgradeTrial({ seed: 1, size: 3, mode, incident: { what: "abort", after: 0 } }).run().writes

describe("a three-node upgrade", () => {
  for (const mode of modes) {
    const steps = stepsOf(mode)
    for (const what of ["master", "next master", "canary"] satisfies ReadonlyArray<Incident>) {
      it(`converges on one version when the ${what} is killed at any step (${mode})`, () => {
        for (let after = 1; after <= steps; after++) {
          const { checks, processes } = new UpgradeTrial({ seed: 1, size: 3, mode, incident: { what, after } }).run()
          assert.deepStrictEqual(checks.violations, [], `${after}`)
          assert.match(checks.end, /^(promoted judged|returned errors)$/, `${after}`)
          assert.strictEqual(new Set(processes.map(({ version }) => version)).size, 1, `${after}`)
        }
      })
    }

    it(`can be rolled back at any step until finalized (${mode})`, () => {
      for (let after = 1; after <= steps; after++) {
        const { checks, processes } = new UpgradeTrial({ seed: 1, size: 3, mode, incident: { what: "abort", after } })
          .run()
        assert.deepStrictEqual(checks.violations, [], `${after}`)
        assert.deepStrictEqual(processes.map(({ isServing, version }) => [isServing, version]), [
          [true, "1.2.0"],
          [true, "1.2.0"],
          [true, "1.2.0"]
        ], `${after}`)
      }
    })
  }
})

type Step = Rules["step"]

/** Runs the planner on an altered record and undoes the alteration in the result. */
const withUpgrade =
  (
    change: (upgrade: Upgrade.Upgrade) => Upgrade.Upgrade,
    restore: (after: Upgrade.Upgrade, before: Upgrade.Upgrade) => Upgrade.Upgrade
  ): Step =>
  (record, observed) => {
    const { upgrade } = record
    if (upgrade === undefined) return Planner.step(record, observed)
    const action = Planner.step({ ...record, upgrade: change(upgrade) }, observed)
    if (action._tag !== "Write" || action.record.upgrade === undefined) return action
    return { _tag: "Write", record: { ...action.record, upgrade: restore(action.record.upgrade, upgrade) } }
  }

const without = (isLeftOut: (duty: NodeTasks.Task) => boolean): Rules["duties"] => (record, own, seen) =>
  NodeTasks.of(record, own, seen).filter((duty) => !isLeftOut(duty))

/** Each mutant omits one rule and names the invariant and seed that catch it. */
const mutants: Readonly<Record<string, readonly [by: RegExp, seed: number, rules: Partial<Rules>]>> = {
  "returns to nodes that do not answer": [
    /^D4/,
    17,
    { step: (record, observed) => Planner.step(record, { ...observed, canReturn: true }) }
  ],
  "lets a node leave for one that does not serve yet": [/^P1/, 15, {
    step: withUpgrade(
      (upgrade) => ({
        ...upgrade,
        launches: upgrade.launches.map((launch) => launch.state === "ready" ? { ...launch, state: "serving" } : launch)
      }),
      (after, { launches }) => ({
        ...after,
        launches: after.launches.map((launch) => launches.find(({ id }) => id === launch.id) ?? launch)
      })
    )
  }],
  "forgets who was master": [/^P2/, 3, {
    step: withUpgrade(
      ({ last: _, ...upgrade }) => upgrade,
      (after, { last }) => last === undefined ? after : { ...after, last }
    )
  }],
  "promotes after any number of calls": [/^P3: .* calls/, 1, {
    step: withUpgrade(
      (upgrade) => ({ ...upgrade, release: { ...upgrade.release, plan: { ...upgrade.release.plan, calls: 1 } } }),
      (after, { release: { plan } }) => ({ ...after, release: { ...after.release, plan } })
    )
  }],
  "begins with too many canaries": [/^P3: too many/, 1, {
    step: withUpgrade((upgrade) => ({ ...upgrade, size: 50 }), (after, { size }) => ({ ...after, size }))
  }],
  "has no deadline": [/^P4/, 2, {
    step: withUpgrade(
      (upgrade) => ({ ...upgrade, release: { ...upgrade.release, until: Infinity } }),
      (after, { release: { until } }) => ({ ...after, release: { ...after.release, until } })
    )
  }],
  "keeps nodes that no release names": [/^P5: .* named/, 74, {
    duties: without((duty) =>
      duty._tag === "Leave" && duty.why === "this node is no longer part of the upgrade that started it"
    )
  }],
  "does not end what hangs": [/^P5: .* hangs/, 51, { duties: without(({ _tag }) => _tag === "End") }],
  "lets a canary be master": [/^P6/, 49, { isEligible: () => true }],
  "tries again what has failed": [/^P7/, 60, {
    found: (record, program, now) => Planner.recordRelease({ ...record, failed: [] }, program, now)
  }],
  "leaves nodes behind that come back": [/^P8/, 12, {
    step: (record, observed) =>
      record.upgrade?.release.phase === "over" ? { _tag: "Wait" } : Planner.step(record, observed)
  }],
  "waits for a master where none can be": [/^P9/, 17, { isEligible: (_, own) => own.hasAddress }]
}

describe("the upgrade invariant checks", () => {
  for (const [name, [by, first, broken]] of Object.entries(mutants)) {
    it(`catch a mutant that ${name}`, () => {
      const isFound = (seed: number) =>
        new UpgradeTrial({ seed, rules: { ...rules, ...broken } }).run().checks.violations.some((one) => by.test(one))
      assert.isTrue(Array.from({ length: 400 }, (_, i) => first + i).some(isFound))
    })
  }
})
