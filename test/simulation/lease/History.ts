/** Runs one random history of crashes, stops, restarts, partitions and pauses, and checks:
 *
 * - `alone`: two terms of a job never overlap.
 * - `fence`: each term has a higher fence.
 * - `once`: no ticket is issued twice, unless the operator has accepted a loss.
 * - `read`: a master never reads a ticket that is discarded afterward.
 * - `resumes`: after one fault in a calm cluster, work goes on in time, and once every fault has ended, it all does.
 * - `steady`: a minority neither interrupts the majority's leader, nor displaces it afterward.
 * - `stops`: a graceful stop never waits for a transfer that cannot happen.
 *
 * Members have no disk, so if most seeds restart where they find only each other, they form a new cluster. No history does
 * that. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { Handover } from "../../../src/index.ts"
import { mulberry32 } from "../../../src/testing/World.ts"
import type * as Releases from "../network/Releases.ts"
import * as Desks from "./Desks.ts"

export interface Options {
  readonly seed: number
  readonly size?: number | undefined
  readonly only?: ReadonlyArray<string> | undefined
  /** The release that the members are replaced from, in every fourth history. */
  readonly previous?: Releases.Release | undefined
  readonly verbose?: boolean | undefined
  readonly onTime?: ((event: string, seconds: number) => void) | undefined
}

const stepsPerHistory = 7
/** A member that is cut off looks for a successor for 15 seconds. A recruit that never loads would cost it 25. */
const maxStopMs = 25_000

const play = Effect.fnUntraced(function*({ only, onTime, previous, seed, size: given, verbose }: Options) {
  const random = mulberry32(seed)
  const below = (count: number): number => Math.floor(random() * count)
  const pick = <A>(all: ReadonlyArray<A>): A | undefined => all[below(all.length)]
  const size = given ?? pick([2, 2, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7, 8, 9]) ?? 3
  const from = seed % 4 === 0 ? previous : undefined
  yield* TestClock.setTime(Date.UTC(2030, 0) - Date.UTC(2030, 0) % 1e7)
  const { cluster, ledger, names, old } = yield* Desks.make({
    seed,
    size,
    latencyMs: pick([1, 1, 10]) ?? 1,
    from,
    verbose
  })

  type Member = Effect.Success<ReturnType<typeof cluster.start>>
  const running = new Map<string, Member>()
  const paused = new Set<string>()
  /** The members that have started since the cluster was last whole, and so may know nothing of it. */
  const fresh = new Set<string>()
  const played: Array<string> = []
  const log = (event: string) =>
    Effect.map(Clock.currentTimeMillis, (now) => {
      played.push(event)
      if (verbose === true) console.log(`${(now % 1e7 / 1000).toFixed(3)} ${event}`)
    })
  const wait = (ms: number) => TestClock.adjust(Math.round(ms))
  const awake = () => [...running.keys()].filter((name) => !paused.has(name))
  const membersOf = (some: ReadonlyArray<string>) => some.flatMap((name) => running.get(name) ?? [])

  const start = Effect.fnUntraced(function*(name: string) {
    yield* log(`start ${name}`)
    running.set(name, yield* Effect.orDie(cluster.start(name)))
    fresh.add(name)
  })
  const end = Effect.fnUntraced(function*(how: "kill" | "stop" | "vanish", name: string | undefined) {
    const member = running.get(name ?? "")
    const hasHeir = [...running.keys()].some((other) => other !== name && !fresh.has(other))
    if (name === undefined || member === undefined || !hasHeir) return
    yield* log(`${how} ${name}`)
    const began = yield* Clock.currentTimeMillis
    yield* Effect.orDie(member[how])
    const now = yield* Clock.currentTimeMillis
    if (how === "stop") onTime?.("a member's stop", (now - began) / 1000)
    if (now - began > maxStopMs) ledger.violate(now, "stops", `${name} took ${now - began} ms to stop`)
    for (const set of [running, paused, fresh]) set.delete(name)
  })
  const mend = Effect.gen(function*() {
    yield* log("heal")
    yield* cluster.heal
    for (const member of membersOf([...paused])) yield* member.resume
    paused.clear()
  })
  const split = (side: ReadonlyArray<string>) =>
    Effect.andThen(
      log(`isolate ${side}`),
      cluster.partition(membersOf(side), membersOf(names.filter((name) => !side.includes(name))))
    )

  /** Returns how long each activity takes to make progress. */
  const awaitProgress = Effect.fnUntraced(function*(limitMs: number) {
    const began = yield* Clock.currentTimeMillis
    const took = new Map<Desks.Activity, number>()
    for (let ms = 0; ms < limitMs && took.size < Desks.activities.length; ms += 100) {
      yield* wait(100)
      for (const [activity, at] of ledger.progress) {
        if (at > began + 50 && !took.has(activity)) took.set(activity, at - began)
      }
    }
    return took
  })
  const requireProgress = Effect.fnUntraced(function*(event: string, limits: Readonly<Record<Desks.Activity, number>>) {
    const took = yield* awaitProgress(Math.max(...Object.values(limits)))
    for (const activity of Desks.activities) {
      const ms = took.get(activity) ?? Infinity
      onTime?.(`${event}, ${activity}`, ms / 1000)
      if (ms > limits[activity]) {
        ledger.violate(yield* Clock.currentTimeMillis, "resumes", `${activity} took ${ms} ms after ${event}`)
      }
    }
  })
  const settle = Effect.gen(function*() {
    yield* mend
    for (const name of names) if (!running.has(name)) yield* start(name)
    yield* wait(4000)
    if ((yield* awaitProgress(45_000)).size < Desks.activities.length) {
      // Only the loss of most voters may need the operator.
      if (played.filter((event) => /^(kill|vanish|stop)/.test(event)).length < 2) {
        ledger.violate(yield* Clock.currentTimeMillis, "resumes", "work did not go on after the faults had ended")
      }
      yield* log("accept loss")
      ledger.forgetTickets()
      for (const member of membersOf(names.slice(0, 1))) yield* Effect.orDie(member.run(Handover.acceptLoss))
      yield* requireProgress("an accepted loss", { gossip: 20_000, master: 20_000, value: 20_000, map: 20_000 })
    }
    fresh.clear()
  })

  const any = () => pick([...running.keys()])
  const oldest = () => awake()[0]
  const faults: Readonly<Record<string, () => Effect.Effect<unknown>>> = {
    kill: () => end("kill", pick([any(), oldest()])),
    vanish: () => end("vanish", pick([any(), oldest()])),
    stop: () => end("stop", pick(awake())),
    restart: () => {
      const name = pick(names.filter((each) => !running.has(each)))
      return name === undefined || fresh.size > 0 ? Effect.void : start(name)
    },
    partition: () => split([...running.keys()].filter(() => below(2) === 0)),
    isolate: () => split([oldest() ?? ""]),
    cut: () => {
      const [source, target] = membersOf([any() ?? "", any() ?? ""])
      return source && target && source !== target
        ? Effect.andThen(log(`cut ${source.name} > ${target.name}`), cluster.cut(source, target))
        : Effect.void
    },
    pause: () => {
      const [member] = membersOf([pick([pick(awake()), oldest()]) ?? ""])
      if (member === undefined) return Effect.void
      paused.add(member.name)
      return Effect.andThen(log(`pause ${member.name}`), member.pause)
    },
    heal: () => mend
  }

  /** Each begins in a calm cluster. */
  const scenes: Readonly<Record<string, () => Effect.Effect<unknown>>> = {
    crash: Effect.fnUntraced(function*() {
      if (size < 3) return
      yield* end("kill", pick([any(), oldest()]))
      yield* requireProgress("a crash", { gossip: 15_000, master: 3500, value: 3700, map: 5000 })
    }),
    handover: Effect.fnUntraced(function*() {
      yield* end("stop", oldest())
      yield* requireProgress("a stop", { gossip: 2000, master: 500, value: 700, map: 1500 })
    }),
    minority: Effect.fnUntraced(function*() {
      const { leader, terms } = ledger.standing("gossip")
      yield* split([pick(names.filter((name) => name !== leader)) ?? ""])
      yield* wait(16_000)
      yield* mend
      yield* wait(8000)
      const now = yield* Clock.currentTimeMillis
      if (ledger.standing("gossip").terms !== terms) {
        ledger.violate(now, "steady", `${leader} lost its term to a minority`)
      }
    }),
    deposed: () => Effect.andThen(split([oldest() ?? ""]), wait(14_000)),
    /** Members crash one at a time, until only two are left. Only a leader changes the voters, so each crash waits for one. */
    decline: Effect.fnUntraced(function*() {
      for (const name of names.slice(2)) yield* Effect.all([end("kill", name), awaitProgress(15_000), wait(4000)])
      yield* requireProgress("a decline", { gossip: 15_000, master: 3500, value: 3700, map: 5000 })
    }),
    /** A seed restarts where it cannot reach the others. */
    stranded: Effect.fnUntraced(function*() {
      const name = pick(names.slice(1, 3)) ?? ""
      yield* Effect.all([split([name]), end("kill", name), start(name), wait(14_000)])
    }),
    /** A seed and the members that are no seeds, but a minority, restart where they find only each other. */
    reborn: Effect.fnUntraced(function*() {
      const side = [pick(names.slice(0, 3)) ?? "", ...names.slice(5), names[3] ?? ""].slice(0, Math.floor(size / 2))
      yield* Effect.andThen(split(side), wait(14_000))
      for (const name of side) yield* end("kill", name)
      for (const name of side) yield* start(name)
      yield* wait(14_000)
    }),
    /** A seed restarts where it finds no member, and the first one that it meets is another seed that has just restarted. */
    reunited: Effect.fnUntraced(function*() {
      if (size < 5) return
      yield* Effect.all([end("vanish", "m1"), wait(6000), split(["m2"]), wait(14_000)])
      yield* Effect.all([end("kill", "m2"), start("m2"), wait(4000 + 1000 * random()), mend])

      const slow = membersOf(names.slice(2))
      for (const member of slow) yield* member.pause
      yield* Effect.andThen(start("m1"), wait(500))
      for (const member of slow) yield* member.resume
    }),
    /** The oldest members have most of a state's voters, and on five or six members, the others have most of a leader's. */
    divided: () => Effect.andThen(split(names.slice(0, 2)), wait(20_000)),
    /** A deposed master stops with writes that were never confirmed, and reaches everyone but its successor. */
    estranged: Effect.fnUntraced(function*() {
      const name = ledger.standing("master").leader ?? ""
      yield* Effect.andThen(split([name]), wait(6000))
      const [former, successor] = membersOf([name, ledger.standing("master").leader ?? ""])
      if (former === undefined || successor === undefined || former === successor) return

      yield* Effect.all([mend, cluster.cut(former, successor), cluster.cut(successor, former), wait(5000)])
      yield* end("stop", name)
    }),
    /** The only member with a copy stops beside one that has just restarted, and neither has the lease. */
    orphaned: Effect.fnUntraced(function*() {
      if (size !== 3) return
      const [away = "", restarted = "", holder = ""] = names.toSorted(() => random() - 0.5)
      yield* Effect.all([split([away]), end("kill", restarted), start(restarted), wait(pick([50, 9000]) ?? 0)])
      yield* end("stop", holder)
    }),
    /** A replica stops while it is cut off with an older one, which has become its master with an outdated copy. */
    marooned: Effect.fnUntraced(function*() {
      if (size < 5) return
      yield* Effect.all([split(["m2"]), wait(2000 + 1500 * random()), mend, split(["m2", "m3"]), wait(12_000)])
      yield* end("stop", "m3")
    }),
    /** The master can still send, but stops hearing the others, one soon after another. */
    deaf: Effect.fnUntraced(function*() {
      const [master] = membersOf([ledger.standing("master").leader ?? ""])
      if (size < 3 || master === undefined) return

      const others = [...running.values()].filter((member) => member !== master)
      for (const other of others) {
        yield* Effect.andThen(log(`cut ${other.name} > ${master.name}`), cluster.cut(other, master))
        if (other === others[0]) yield* wait(1300 * random())
      }
      // Its requests keep the others' votes taken until its own lease has ended.
      yield* wait(3000)
      yield* requireProgress("a deaf master", { gossip: 20_000, master: 20_000, value: 20_000, map: 20_000 })
    }),
    /** The others go on without one member, and then all restart. */
    outdated: Effect.fnUntraced(function*() {
      const [alone = "", ...others] = names.toSorted(() => random() - 0.5)
      yield* split([alone])
      yield* wait(14_000)
      for (const name of others) yield* end("kill", name)
    })
  }

  for (const name of names) yield* Effect.andThen(start(name), wait(100))
  yield* requireProgress("the start", { gossip: 8000, master: 8000, value: 8000, map: 8000 })
  yield* wait(1000)
  fresh.clear()

  ledger.checksFences = from === undefined
  for (const name of [...old].toSorted(() => random() - 0.5)) {
    yield* end("stop", name)
    old.delete(name)
    yield* Effect.andThen(start(name), wait(1500))
    fresh.clear()
  }
  if (from !== undefined) yield* Effect.andThen(awaitProgress(10_000), wait(1000))
  ledger.checksFences = true

  const scene = pick(only ?? [...Object.keys(scenes), ...Array<string>(8).fill("")]) ?? ""
  yield* scenes[scene]?.() ?? Effect.void
  for (
    let left = Object.hasOwn(scenes, scene) ? 0 : stepsPerHistory;
    left > 0 && ledger.violations.length === 0;
    left--
  ) {
    yield* pick(Object.values(faults))?.() ?? Effect.void
    yield* wait(pick([50, 1000, 3500, 3500, 9000]) ?? 0)
  }
  if (ledger.violations.length === 0) yield* settle

  const [violation] = ledger.violations
  for (const member of running.values()) yield* member.kill
  return violation && `seed ${seed} (${size} members; ${played.slice(size).join(", ")}): ${violation}`
})

/** Returns the first violation. */
export const run = (options: Options): Promise<string | undefined> =>
  Effect.runPromise(play(options).pipe(Effect.scoped, Effect.provide(TestClock.layer())))
    .catch((error: unknown) => `seed ${options.seed}: ${String(error)}`)
