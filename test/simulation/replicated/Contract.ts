/** Generates schedules of deploys and faults, and checks the contract of `Handover`'s states after each step.
 *
 * - `kept` (S1): the state never goes back to an older copy than one that a reachable member holds.
 * - `graceful` (S2): graceful stops lose no acknowledged update while an eligible member remains.
 * - `departed` (S3): a member that has left accepts no writes.
 * - `reported` (S4): every loss is logged and emitted.
 * - `converges`: one master remains, and every member reads its state.
 * - `fences`: the master's fence never decreases. */
import { Context, Effect, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { Handover, Leader, Member, Membership } from "../../../src/index.ts"
import * as Trial from "./Trial.ts"

type Numbers = ReadonlyArray<number>

/** Changes the cluster. A step that includes a fault returns the writes that must survive it. */
type Step = (trial: Trial.Trial, master: string) => Effect.Effect<Numbers | void, Error>

const pause = ({ below }: Trial.Trial) => TestClock.adjust([0, 100, 400, 2000][below(4)] ?? 0)
const all = ({ running }: Trial.Trial) => [...running.keys()]
const others = (trial: Trial.Trial, ...names: ReadonlyArray<string>) =>
  all(trial).filter((name) => !names.includes(name))
const pick = ({ below }: Trial.Trial, names: ReadonlyArray<string>) => names[below(names.length)] ?? ""
const together = <E>(names: ReadonlyArray<string>, f: (name: string) => Effect.Effect<unknown, E>) =>
  Effect.forEach(names, f, { concurrency: "unbounded", discard: true })
const startAll = (trial: Trial.Trial, names: ReadonlyArray<string>, setup?: Partial<Trial.Setup>) =>
  Effect.forEach(names, (name) => trial.start(name, setup), { discard: true })

/** Identifies a member that is not running. */
const addressOf = (name: string) => ({ name, ip: `10.0.0.${name.charCodeAt(0) - 96}` })

/** The newest copy among `names`. */
const newest = (trial: Trial.Trial, names: ReadonlyArray<string>) =>
  Effect.map(Effect.forEach(names, trial.copyOf), (copies) => copies.sort((a, b) => b.length - a.length)[0] ?? [])

/** Restarts members gracefully. A member that starts while its seeds are down cannot join, so seeds start first. */
const restart = Effect.fnUntraced(
  function*(trial: Trial.Trial, names: ReadonlyArray<string>, setup?: Partial<Trial.Setup>) {
    yield* together(names, trial.stop)
    yield* pause(trial)
    yield* startAll(trial, names.toSorted(), setup)
  }
)

const keeps = (kept: Numbers, state: Numbers) =>
  Trial.missing(kept, state).length > 0
    ? Trial.violate("kept", `the state has ${state.length} writes, but a copy had ${kept.length}`)
    : Effect.void

const append = Trial.Log.use(({ append }) => append(0))

const refusesWrites = Effect.fnUntraced(function*(name: string, write: Effect.Effect<unknown, Error>) {
  if (Option.isSome(yield* Effect.option(write))) {
    return yield* Trial.violate("departed", `${name} accepted a write after it left`)
  }
})

export const steps = {
  rolling: Effect.fnUntraced(function*(trial) {
    for (const name of all(trial).sort()) {
      yield* restart(trial, [name])
      yield* pause(trial)
    }
  }),
  seeds: Effect.fnUntraced(function*(trial) {
    const seeds = trial.setupOf(all(trial)[0] ?? "").seeds.filter((name) => trial.running.has(name))
    yield* restart(trial, seeds.slice(0, trial.running.size - 1))
  }),
  "blue-green": Effect.fnUntraced(function*(trial) {
    const [blue, green] = [all(trial), trial.unused(2 + trial.below(2))]
    const { seeds } = trial.setupOf(blue[0] ?? "")
    yield* startAll(trial, green, { seeds: [...seeds, ...green.slice(0, 1)] })
    yield* TestClock.adjust(500)
    yield* pause(trial)
    yield* together(blue, trial.stop)
  }),
  /** The master stops while its only successor is still building its layers. */
  "slow-successor": Effect.fnUntraced(function*(trial, master) {
    const rest = others(trial, master)
    const [first = "", ...later] = rest.toSorted()
    yield* together(rest, trial.stop)
    // Begin both at once: while a member starts, the test's own fibers do not run.
    const start = trial.start(first, { delay: 3000 + trial.below(4000) })
    yield* Effect.all([start, trial.stop(master)], { concurrency: "unbounded" })
    yield* startAll(trial, [master, ...later].sort())
  }),
  transfer: Effect.fnUntraced(function*(trial, master) {
    const to = pick(trial, others(trial, master))
    const transfer = Handover.Handover.use(({ transfer }) => transfer(Member.id(to)))
    yield* trial.member(master).fork(Effect.ignore(transfer))
    yield* TestClock.adjust(trial.below(200))
    yield* restart(trial, [pick(trial, [to, master])])
  }),
  leave: Effect.fnUntraced(function*(trial, master) {
    const member = trial.member(master)
    yield* member.run(Membership.Membership.use(({ leave }) => leave))
    yield* refusesWrites(master, member.run(append))
    yield* pause(trial)
    yield* restart(trial, [master])
  }),
  /** Only the master may lead, so its state waits on the replicas until it returns. */
  ineligible: Effect.fnUntraced(function*(trial, master) {
    const rest = others(trial, master)
    for (const name of rest) yield* restart(trial, [name], { eligible: false })
    yield* trial.settle
    const services = yield* trial.member(master).run(Effect.context<Trial.Log>())
    const kept = yield* newest(trial, [master])
    yield* restart(trial, [master])
    // Nothing runs on a stopped member, so a write that it does not reject at once would wait forever.
    yield* refusesWrites(master, Effect.raceFirst(Context.get(services, Trial.Log).append(0), Effect.yieldNow))
    yield* trial.settle
    for (const name of rest) yield* restart(trial, [name])
    return kept
  }),
  crash: Effect.fnUntraced(function*(trial, master) {
    const victims = [master, ...others(trial, master).filter(() => trial.below(3) === 0).slice(1)]
    const kept = yield* newest(trial, others(trial, ...victims))
    yield* together(victims, trial.below(3) === 0 ? trial.vanish : trial.kill)
    yield* pause(trial)
    yield* startAll(trial, victims.toSorted())
    return kept
  }),
  /** The master crashes soon after its replicas were replaced. */
  "new-replicas": Effect.fnUntraced(function*(trial, master) {
    const replicas = (yield* trial.withRole("replica")).slice(0, trial.running.size - 2)
    const kept = yield* newest(trial, others(trial, master))
    yield* together(replicas, trial.stop)
    yield* TestClock.adjust(700)
    yield* trial.kill(master)
    yield* trial.settle
    yield* startAll(trial, [master, ...replicas].sort())
    return kept
  }),
  /** The next master in line cannot decode the value. In a map, that would affect only the reads of a key. */
  picky: Effect.fnUntraced(function*(trial, master) {
    const [picky = "", ...rest] = others(trial, master)
    if (rest.length === 0 || trial.isMap) return
    yield* restart(trial, [picky], { isPicky: true })
    for (const name of rest) yield* restart(trial, [name])
    yield* trial.settle
    yield* TestClock.adjust("1 second")
    const kept = yield* newest(trial, rest)
    yield* trial.kill(master)
    // Check now, because the picky member's restart would bring the state back.
    yield* keeps(kept, (yield* trial.settle).state)
    yield* trial.start(master)
    yield* restart(trial, [picky])
    return kept
  }),
  partition: Effect.fnUntraced(function*(trial, master) {
    const side = [master, ...others(trial, master).slice(1).filter(() => trial.below(2) === 0)]
    const kept = yield* newest(trial, others(trial, master))
    yield* trial.cluster.partition(side.map(trial.member), others(trial, ...side).map(trial.member))
    yield* TestClock.adjust(1000 + trial.below(12_000))
    yield* trial.cluster.heal
    return kept
  }),
  /** A seed restarts, and reaches the master later than the other members. */
  "half-found-seed": Effect.fnUntraced(function*(trial) {
    const seed = all(trial).sort()[0] ?? ""
    yield* trial.stop(seed)
    const { master } = yield* trial.settle
    yield* trial.cluster.partition([addressOf(seed)], [trial.member(master)])
    yield* trial.start(seed)
    yield* TestClock.adjust("1 second")
    yield* trial.cluster.heal
  }),
  /** A seed restarts where its cluster cannot find it, and serves a state of its own. */
  "lone-seed": Effect.fnUntraced(function*(trial) {
    const seed = all(trial).sort()[0] ?? ""
    yield* trial.stop(seed)
    const kept = [...trial.record.acknowledged]
    yield* trial.cluster.partition([addressOf(seed)], all(trial).map(trial.member))
    yield* trial.start(seed)
    yield* TestClock.adjust("6 seconds")
    yield* trial.cluster.heal
    return kept
  }),
  stall: Effect.fnUntraced(function*(trial, master) {
    const kept = yield* newest(trial, others(trial, master))
    yield* trial.member(master).pause
    yield* TestClock.adjust(500 + trial.below(4000))
    yield* trial.member(master).resume
    return kept
  })
} satisfies Record<string, Step>

export type Name = keyof typeof steps

const fence = Effect.scoped(
  Leader.Leader.use(({ campaign }) => Effect.flatMap(campaign("fence"), ({ current }) => current))
)

/** Stops writing, lets the cluster settle and checks it. Returns the master. */
const check = Effect.fnUntraced(function*(trial: Trial.Trial, kept: Numbers | void) {
  const { record } = trial
  yield* trial.settle
  record.isWriting = false
  yield* TestClock.adjust(1500)
  const { master, state } = yield* trial.settle
  const isCurrent = all(trial).every((name) => trial.setupOf(name).library === Trial.current)
  const lost = Trial.missing(record.acknowledged, state)
  if (kept === undefined && lost.length > 0) {
    return yield* Trial.violate("graceful", `lost ${lost.length} of ${record.acknowledged.size} acknowledged writes`)
  }
  if (kept === undefined && record.losses > 0 && isCurrent) {
    return yield* Trial.violate("reported", "a graceful step reported a loss")
  }
  yield* keeps(kept ?? [], state)
  if (isCurrent && lost.length > 0 && (record.losses === 0 || record.logged === 0)) {
    return yield* Trial.violate(
      "reported",
      `lost ${lost.length} writes of ${record.writers.get(lost[0] ?? 0)} silently`
    )
  }
  for (const name of isCurrent ? all(trial) : []) {
    const read = yield* trial.member(name).run(Trial.Log.use(({ read }) => read))
    if (read.length !== state.length || Trial.missing(state, read).length > 0) {
      return yield* Trial.violate("converges", `${name} reads ${read.length} writes, and ${master} has ${state.length}`)
    }
  }
  const { term } = yield* trial.member(master).run(fence)
  if (term !== undefined && term.fence < record.fence) {
    return yield* Trial.violate("fences", `the fence fell from ${record.fence} to ${term.fence}`)
  }
  Object.assign(record, {
    acknowledged: new Set(state),
    copied: state,
    fence: term?.fence ?? 0,
    isWriting: true,
    losses: 0,
    logged: 0
  })
  yield* TestClock.adjust(300 + trial.below(1000))
  return master
})

export interface Options {
  readonly seed: number
  /** The steps to choose from. Default: all. */
  readonly only?: ReadonlyArray<Name> | undefined
  /** The release that the members start on. Default: this one. */
  readonly library?: Trial.Library | undefined
  /** Replaces the members with this release, one at a time, before the other steps. */
  readonly upgrade?: Trial.Library | undefined
  readonly verbose?: boolean | undefined
}

/** Runs one schedule. Returns a description of the violation, if there is one. */
export const run = ({ library = Trial.current, only, seed, upgrade, verbose = false }: Options) => {
  const done: Array<string> = []
  return Effect.gen(function*() {
    const isMap = seed % 2 === 0 && library === Trial.current && upgrade === undefined
    const trial = yield* Trial.make({
      seed,
      library,
      host: upgrade === undefined ? library : Trial.current,
      isMap,
      verbose
    })
    const names = trial.unused(2 + trial.below(4))
    const seeds = names.slice(0, [1, 1, 2, names.length][trial.below(4)])
    done.push(`${isMap ? "map" : "value"} on ${names.join("")} with the seeds ${seeds.join("")}`)
    for (const name of names) {
      yield* trial.start(name, { seeds })
      yield* TestClock.adjust(300)
    }
    yield* trial.settle
    yield* TestClock.adjust(1500)
    let { master } = yield* trial.settle
    if (trial.record.losses > 0) return yield* Trial.violate("reported", "a new cluster reported a loss")
    for (const name of upgrade === undefined ? [] : names.toSorted(() => trial.below(2) - 0.5)) {
      done.push(`replace ${name}`)
      yield* restart(trial, [name], { library: upgrade ?? library })
      master = yield* check(trial, undefined)
      if (trial.below(3) > 0) continue
      done.push("stall")
      master = yield* check(trial, yield* steps.stall(trial, master))
    }
    const choices = only ?? Object.keys(steps) as Array<Name>
    for (let left = choices.length === 0 ? 0 : trial.below(4) === 0 ? 3 : 1; left > 0; left--) {
      const name = pick(trial, choices) as Name
      done.push(name)
      if (verbose) yield* Effect.log(`step ${name}`)
      const step: Step = steps[name]
      master = yield* check(trial, yield* step(trial, master))
    }
    yield* together(all(trial), trial.kill)
  }).pipe(
    Effect.scoped,
    Effect.match({
      onSuccess: () => undefined,
      onFailure: (error) =>
        `seed ${seed} (${done.join(", ")}): ${
          Schema.is(Trial.Violation)(error) ? `[${error.property}] ${error.detail}` : String(error)
        }`
    }),
    Effect.provide(TestClock.layer())
  )
}
