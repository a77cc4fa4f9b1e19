/** Keeps an upgrade from going on until whatever worked on a replaced node still does.
 *
 * The baselines are stored in the catalog, because the master changes during an upgrade, or is itself restarted. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Catalog } from "../catalog/Catalog.ts"
import * as Kind from "../catalog/Kind.ts"
import * as Baseline from "./Baseline.ts"
import type * as Replacement from "./Replacement.ts"
import * as Upgrade from "./Upgrade.ts"
import * as UpgradeRecord from "./UpgradeRecord.ts"

export interface Examiner {
  /** `changed` names functions that the change affects directly. They are started even if they are idle. */
  readonly record: (node: string, changed?: ReadonlyArray<string>) => Effect.Effect<Baseline.Baseline>
  /** Names the nodes that are short of CPU. */
  readonly findStarved: Effect.Effect<ReadonlyArray<string>>
  readonly verify: (
    node: string,
    baseline: Baseline.Baseline,
    accepted: ReadonlyArray<string>
  ) => Effect.Effect<ReadonlyArray<Baseline.Regression>>
}

/** Loads the examiner. */
export const Examiner = Context.Service<Examiner, Effect.Effect<Examiner>>("shoal/upgrade/Examiner")

const Entry = Schema.Struct({ launch: Upgrade.Launch, startedAt: Schema.Finite, baseline: Baseline.Baseline })
type Entry = typeof Entry.Type

const kind = Kind.make({ name: "baselines", schema: Schema.Array(Entry) })

/** How long gossip may take to show a node that has reported itself ready. */
const gossipMs = 5000

const half = <A>(list: ReadonlyArray<A>): ReadonlyArray<A> => list.slice(0, list.length >> 1)

/** A large cluster replaces many nodes at once, and then checks less on each. */
const fit = (entries: ReadonlyArray<Entry>): ReadonlyArray<Entry> => {
  if (kind.encode(entries).length <= Kind.maxLength) return entries
  const isBare = entries.every(({ baseline }) => baseline.started.length + baseline.outcomes.length === 0)
  return fit(
    isBare ? half(entries) : entries.map(({ baseline: { outcomes, served, started }, ...entry }) => ({
      ...entry,
      baseline: { started: half(started), served: half(served), outcomes: half(outcomes) }
    }))
  )
}

/** Returns the upgrade if it can still be rolled back. A rollback is never held up. */
const guardedOf = ({ failed, upgrade }: UpgradeRecord.UpgradeRecord): Upgrade.Upgrade | undefined =>
  upgrade === undefined || upgrade.final || ["over", "returning"].includes(upgrade.release.phase) ||
    failed.some(({ digest }) => digest === upgrade.former.digest)
    ? undefined
    : upgrade

export type Verdict =
  | { readonly _tag: "Open" }
  /** The record or the members may have changed, so the step must begin again. */
  | { readonly _tag: "Repeat" }
  | { readonly _tag: "Broken"; readonly reason: string }

export const make = Effect.gen(function*() {
  const catalog = yield* Catalog
  const examiner = yield* Examiner
  const read = ({ release }: Upgrade.Upgrade) =>
    Effect.map(
      catalog.value(kind, UpgradeRecord.name),
      (found) => Option.getOrElse(found, () => []).filter(({ startedAt }) => startedAt === release.startedAt)
    )
  const write = (entries: ReadonlyArray<Entry>) =>
    catalog.update(kind, UpgradeRecord.name, () => Result.succeed(fit(entries)))

  /** Records the baselines of the nodes that writing `next` would replace. */
  const prepare = Effect.fnUntraced(function*(record: UpgradeRecord.UpgradeRecord, next: UpgradeRecord.UpgradeRecord) {
    const upgrade = guardedOf(next)
    const added = upgrade?.launches.filter(({ id }) => !record.upgrade?.launches.some((each) => each.id === id)) ?? []
    if (upgrade === undefined || added.length === 0) return
    const { record: examine } = yield* examiner
    const known = yield* read(upgrade)
    const { startedAt } = upgrade.release
    const entries = yield* Effect.forEach(added, (launch) => {
      // A failed attempt has already stopped the node's functions.
      const earlier = known.find((each) => each.launch.replaces === launch.replaces)?.baseline
      return Effect.map(
        earlier ? Effect.succeed(earlier) : examine(launch.replaces),
        (baseline) => ({ launch, startedAt, baseline })
      )
    }, { concurrency: "unbounded" })
    yield* write([
      ...known.filter(({ launch }) => !added.some(({ replaces }) => replaces === launch.replaces)),
      ...entries
    ])
  })

  /** Verifies each node that has taken over from its predecessor. */
  const check = Effect.fnUntraced(
    function*(record: UpgradeRecord.UpgradeRecord, nodes: ReadonlyArray<Replacement.Node>, at: number) {
      const upgrade = guardedOf(record)
      const verdict = (value: Verdict): Verdict => value
      if (upgrade === undefined) return verdict({ _tag: "Open" })
      const known = yield* read(upgrade)
      const ready = known.flatMap((entry) => {
        const launch = upgrade.launches.find(({ id }) => id === entry.launch.id) ??
          { ...entry.launch, state: "serving" }
        const isAlone = launch.name === launch.replaces || !nodes.some(({ name }) => name === launch.replaces)
        return isAlone && (launch.state === "ready" || launch.state === "serving") ? [{ ...entry, launch }] : []
      })
      const due = ready.filter(({ launch }) =>
        nodes.some((_) => _.name === launch.name && _.version === launch.version)
      )
      if (due.length === 0) {
        return verdict({ _tag: ready.some(({ launch }) => Math.abs(at - launch.at) < gossipMs) ? "Repeat" : "Open" })
      }
      const { verify } = yield* examiner
      const [reason] = (yield* Effect.forEach(due, ({ baseline, launch: { name } }) =>
        Effect.map(
          verify(name, baseline, upgrade.accepted ?? []),
          (regressions) => regressions.length === 0 ? [] : [Baseline.describe(name, regressions)]
        ), { concurrency: "unbounded" })).flat()
      if (reason !== undefined) return verdict({ _tag: "Broken", reason })
      yield* write(known.filter(({ launch }) => !due.some((each) => each.launch.id === launch.id)))
      return verdict({ _tag: "Repeat" })
    }
  )

  return { prepare, check }
})
