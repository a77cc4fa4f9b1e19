/** Checks the guarantees and times in `docs/reference/elections.md` against a seeded sequence of faults.
 *
 * Each timed step starts from a calm cluster. The `mixed` step overlaps faults, and checks only what must always hold. */
import { Effect, Schema } from "effect"
import { TestClock } from "effect/testing"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Trial from "./Trial.ts"

/** `prompt`: a leader emerges in the documented time. `single`: extra leaders step down in the documented time, and
 * voters never allow one. `stable`: no term begins without need. `fences`: fences are unique, and increase. */
export type Property = "prompt" | "single" | "stable" | "fences"

class Violation
  extends Schema.TaggedError<Violation>()("Violation", { property: Schema.String, detail: Schema.String })
{}

type Check = Effect.Effect<void, Violation>

const expect = (holds: boolean, property: Property, detail: string): Check =>
  holds ? Effect.void : Effect.fail(new Violation({ property, detail }))

/** The documented times, in seconds. */
const limits = {
  gossip: { kill: 15, vanish: 15, stop: 1.5, most: 15, exited: 9, healed: 40 },
  voters: { kill: 6, vanish: 6, stop: 1.5, most: 15, exited: Infinity, healed: 40 },
  roles: { kill: 0.2, vanish: 1, stop: 0.2, most: 15, exited: 9, healed: 40 },
  nodes: { kill: 0.2, vanish: 1, stop: 0.2, most: 15, exited: 9, healed: 40 }
} satisfies Record<Trial.Strategy, Record<string, number>>

interface Run {
  readonly trial: Trial.Trial
  readonly strategy: Trial.Strategy
  readonly random: Prng.Prng
  /** The only leader when the step began. */
  readonly leader: string
  /** The other members, oldest first. */
  readonly others: ReadonlyArray<string>
  readonly onTime: NonNullable<Options["onTime"]>
}

const pick = <A>({ random }: Pick<Run, "random">, all: ReadonlyArray<A>): A => all[Prng.below(random, all.length)] as A

const shuffle = ({ random }: Run, all: ReadonlyArray<string>): ReadonlyArray<string> =>
  all.map((name) => ({ name, place: Prng.float(random) })).sort((a, b) => a.place - b.place).map(({ name }) => name)

/** A replaced master is not a witness for 30 s, which leaves three members with one. That witness pings the master for
 * 400 ms before it trusts a refused connection. */
const confirmationSeconds = ({ strategy, trial: { names, terms } }: Run, now: number): number => {
  const hasOneWitness = names.length === 3 && terms.some(({ isTakeover, start }) => isTakeover && now - start < 30)
  return hasOneWitness && (strategy === "roles" || strategy === "nodes") ? 0.4 : 0
}

const within = Effect.fnUntraced(function*(
  run: Run,
  event: keyof typeof limits.gossip,
  holds: () => boolean
): Effect.fn.Return<void, Violation> {
  const confirmation = event === "kill" ? confirmationSeconds(run, yield* Trial.now) : 0
  const limit = limits[run.strategy][event] + confirmation
  const seconds = yield* Trial.until(holds, limit + 60)
  run.onTime(`${run.strategy} ${event}`, seconds)
  const detail = `${event}: the leaders were [${run.trial.leaders()}] after ${
    seconds.toFixed(2)
  } s; expected ${limit} s`
  yield* expect(seconds <= limit + 0.001, event === "healed" ? "single" : "prompt", detail)
})

/** Runs a fault after which exactly `count` terms must begin, each with a higher fence than all before. */
const expectTerms = Effect.fnUntraced(function*({ trial: { terms } }: Run, count: number, fault: Check) {
  const before = terms.length
  const highest = terms.at(-1)?.fence ?? 0
  yield* fault
  yield* Trial.wait(3)
  const added = terms.slice(before)
  yield* expect(added.length === count, "stable", `expected ${count} new terms, but [${added.map((_) => _.name)}] led`)
  yield* expect(added.every(({ fence }) => fence > highest), "fences", "a successor has a lower fence")
})

const failover = (how: "kill" | "vanish" | "stop") => (run: Run): Check =>
  expectTerms(
    run,
    1,
    Effect.andThen(run.trial.end(how, [run.leader]), within(run, how, () => run.trial.leaders().length > 0))
  )

/** Whether a group of members can elect a leader. */
const canElect = ({ strategy }: Run, side: ReadonlyArray<string>): boolean =>
  strategy !== "voters" || 2 * Trial.voters.filter((name) => side.includes(name)).length > Trial.voters.length

const expectLeader = Effect.fnUntraced(function*(run: Run, side: ReadonlyArray<string>) {
  const { leaders } = run.trial
  if (canElect(run, side)) yield* within(run, "most", () => leaders(side).length > 0)
  yield* Trial.wait(10)
  const count = canElect(run, side) ? 1 : 0
  yield* expect(leaders(side).length === count, "single", `[${leaders(side)}] lead among [${side}]`)
})

/** At most half of the members, without the leader. They are often the youngest, which are last in line. */
const minority = (run: Run): ReadonlyArray<string> => {
  const count = 1 + Prng.below(run.random, Math.floor(run.trial.names.length / 2))
  return pick(run, [run.others, shuffle(run, run.others)]).slice(-count)
}

const heal = (run: Run): Check =>
  Effect.andThen(run.trial.cluster.heal, within(run, "healed", () => run.trial.leaders().length === 1))

const pauseLeader = (run: Run): Check =>
  expectTerms(
    run,
    1,
    Effect.gen(function*() {
      const { leader, others, trial } = run
      yield* trial.pause(leader)
      yield* within(run, "vanish", () => trial.leaders(others).length > 0)
      yield* Trial.wait(3)
      yield* trial.resume(leader)
      yield* Trial.wait(0.3)
      yield* expect(trial.leaders([leader]).length === 0, "single", "a resumed leader kept working")
    })
  )

const steps = {
  crash: failover("kill"),
  vanish: failover("vanish"),
  stop: failover("stop"),
  /** The next in line is busy when the leader crashes, so a younger member's turn comes too. */
  "slow-successor": (run: Run): Check => {
    const { leader, others: [next = leader], random, trial } = run
    return expectTerms(
      run,
      1,
      Effect.gen(function*() {
        yield* trial.end("kill", [leader])
        yield* Trial.wait(Prng.float(random) * 0.02)
        yield* trial.pause(next)
        yield* Trial.wait(0.04 + Prng.float(random) * 0.14)
        yield* trial.resume(next)
        yield* Trial.until(() => trial.leaders().length > 0, limits[run.strategy].vanish)
      })
    )
  },
  /** A former master that restarts can know a higher epoch than the other witnesses. */
  "second-crash": Effect.fnUntraced(function*(run: Run) {
    yield* failover("kill")(run)
    yield* run.trial.start(run.leader)
    const leader = yield* recover(run.trial)
    yield* failover("kill")({ ...run, leader })
  }),
  /** A master that was replaced during a pause can receive the role again, although it is not first in line. */
  "stop-after-pause": Effect.fnUntraced(function*(run: Run) {
    yield* pauseLeader(run)
    yield* failover("stop")({ ...run, leader: yield* recover(run.trial) })
  }),
  /** A replaced master is barred from being a witness for 30 s, which it counts from the end of its pause. Its successor
   * crashes when only the other members have stopped barring it. */
  "crash-after-pause": Effect.fnUntraced(function*(run: Run) {
    yield* pauseLeader(run)
    const leader = yield* recover(run.trial)
    yield* Trial.wait(Math.max(0, (run.trial.terms.at(-1)?.start ?? 0) + 31 - (yield* Trial.now)))
    yield* failover("kill")({ ...run, leader })
  }),
  "most-fail": Effect.fnUntraced(function*(run: Run) {
    const survivors = minority(run)
    for (const name of run.trial.names.filter((name) => !survivors.includes(name))) {
      yield* run.trial.end(pick(run, ["kill", "vanish"] as const), [name])
    }
    yield* expectLeader(run, survivors)
  }),
  /** Refused connections spare a lone survivor the wait for timeouts. */
  "all-exit": Effect.fnUntraced(function*(run: Run) {
    const last = run.others.slice(-1)
    yield* run.trial.end("kill", [run.leader, ...run.others.slice(0, -1)])
    if (canElect(run, last)) yield* within(run, "exited", () => run.trial.leaders().length > 0)
  }),
  partition: Effect.fnUntraced(function*(run: Run) {
    const side = minority(run)
    yield* run.trial.isolate(side)
    yield* expectLeader(run, side)
    yield* Trial.wait(pick(run, [0, 0, 60]))
    yield* heal(run)
  }),
  /** Most members stall for longer than a roll call takes, but the leader keeps responding. */
  "stalled-followers": (run: Run): Check => {
    const stalled = run.others.slice(0, -1).filter((name) => run.strategy !== "voters" || !Trial.voters.includes(name))
    return expectTerms(
      run,
      0,
      Effect.gen(function*() {
        yield* Effect.forEach(stalled, run.trial.pause)
        yield* Trial.wait(12)
        yield* Effect.forEach(stalled, run.trial.resume)
      })
    )
  },
  /** A member loses its network for less time than a roll call takes. */
  outage: (run: Run): Check =>
    expectTerms(
      run,
      0,
      Effect.gen(function*() {
        yield* run.trial.isolate(run.others.slice(-1))
        yield* Trial.wait(1 + 2.5 * Prng.float(run.random))
        yield* run.trial.cluster.heal
        yield* Trial.wait(10)
      })
    ),
  pause: pauseLeader,
  /** A second job keeps failing on the leader, so the role must move. A member gets only one turn at a failing job, so
   * this step runs only in a cluster's first term. */
  "failing-job": (run: Run): Check => {
    const { leader, others, strategy, trial } = run
    if (strategy !== "roles" || trial.terms.length > 1) return Effect.void
    return expectTerms(
      run,
      1,
      Effect.gen(function*() {
        yield* trial.setFailing(leader, true)
        const seconds = yield* Trial.until(() => trial.leaders(others).length > 0, 15)
        yield* trial.setFailing(leader, false)
        yield* expect(seconds < Infinity, "prompt", `${leader} kept the role while its job failed`)
      })
    )
  },
  mixed: Effect.fnUntraced(function*(run: Run) {
    const { trial } = run
    const any = () => pick(run, [...trial.names, ...trial.leaders(), ...trial.leaders()])
    const faults: ReadonlyArray<(name: string) => Effect.Effect<void>> = [
      (name) => trial.end("kill", [name]),
      (name) => trial.end("vanish", [name]),
      (name) => Effect.andThen(trial.end("kill", [name]), trial.start(name)),
      trial.pause,
      trial.resume,
      (from) => trial.cut({ from, to: any() }),
      () => trial.isolate(minority(run)),
      () => trial.cluster.heal
    ]
    trial.cluster.net.conditions.loss = pick(run, [0, 0.05, 0.2])
    for (let count = 0; count < 8; count++) {
      yield* pick(run, faults)(any())
      yield* Trial.wait(4 * Prng.float(run.random))
    }
    trial.cluster.net.conditions.loss = 0
    yield* trial.cluster.heal
    yield* Effect.forEach(trial.names, trial.resume)
  })
} satisfies Record<string, (run: Run) => Check>

export type Name = keyof typeof steps

/** Restarts the members that have ended, and waits until the cluster is calm and has kept one leader. */
const recover = Effect.fnUntraced(function*(trial: Trial.Trial): Effect.fn.Return<string, Violation> {
  for (const name of trial.names.filter((name) => !trial.running().includes(name))) {
    yield* Effect.andThen(trial.start(name), Trial.wait(0.5))
  }
  for (let attempt = 0; attempt < 18; attempt++) {
    const before = trial.terms.length
    const wasCalm = yield* trial.isCalm
    yield* Trial.wait(5)
    const [leader, ...rivals] = trial.leaders()
    const isCalm = wasCalm && trial.terms.length === before && (yield* trial.isCalm)
    if (isCalm && leader !== undefined && rivals.length === 0) return leader
  }
  return yield* new Violation({ property: "single", detail: `[${trial.leaders()}] lead 90 s after the faults ended` })
})

const checkHistory = Effect.fnUntraced(function*({ terms }: Trial.Trial, strategy: Trial.Strategy) {
  yield* expect(new Set(terms.map(({ fence }) => fence)).size === terms.length, "fences", "two terms share a fence")
  if (strategy !== "voters") return
  for (const [index, { fence, name, rivals }] of terms.entries()) {
    yield* expect(rivals.length === 0, "single", `${name} began to lead beside [${rivals}]`)
    yield* expect(fence > (terms[index - 1]?.fence ?? 0), "fences", `${name} has a lower fence than its predecessor`)
  }
})

export interface Options extends Pick<Trial.Options, "beside"> {
  readonly seed: number
  readonly only?: ReadonlyArray<Name> | undefined
  readonly verbose?: boolean | undefined
  /** Receives each measured time, in seconds. */
  readonly onTime?: (event: string, seconds: number) => void
}

const stepsPerSeed = 3
/** The steps whose time depends on the heartbeat timeout. */
const needsCalm: ReadonlySet<Name> = new Set(["vanish", "pause", "stop-after-pause", "crash-after-pause"])

/** Returns the violation, if there is one. */
export const run = ({ beside, onTime = () => {}, only, seed, verbose }: Options): Effect.Effect<string | undefined> => {
  const random = Prng.make(seed)
  const strategy = Trial.strategies[seed % Trial.strategies.length] ?? "gossip"
  const size = pick({ random }, [3, 3, 4, 5, 7, 10])
  const usesHeartbeats = strategy === "roles" || strategy === "nodes"
  const taken: Array<Name> = []
  return Effect.gen(function*() {
    const trial = yield* Trial.make({ seed, strategy, size, beside, verbose })
    let leader = yield* recover(trial)
    while (taken.length < (only?.length ?? stepsPerSeed)) {
      const name = only?.[taken.length] ?? pick({ random }, Object.keys(steps) as Array<Name>)
      // Witnesses allow a master more time for a while after they have measured delays.
      if (needsCalm.has(name) && usesHeartbeats && taken.length > 0) yield* Trial.wait(60)
      taken.push(name)
      yield* Trial.wait(Prng.float(random))
      if (verbose === true) yield* Effect.log(`step ${name}, led by ${leader}`)
      const others = trial.running().filter((name) => name !== leader)
      yield* steps[name]({ trial, strategy, random, leader, others, onTime })
      leader = yield* recover(trial)
      yield* checkHistory(trial, strategy)
    }
    return undefined
  }).pipe(
    Effect.catch(({ detail, property }) =>
      Effect.succeed(`seed ${seed} (${strategy}, ${size} members, ${taken.join(" > ")}): [${property}] ${detail}`)
    ),
    Effect.scoped,
    Effect.provide(TestClock.layer())
  )
}
