/** A simulated cluster whose members all campaign for one job, with a record of the job's terms. */
import { Clock, Effect, Latch, Layer, Logger, type Scope } from "effect"
import { TestClock } from "effect/testing"
import { Leader, Membership } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"
import * as Releases from "../network/Releases.ts"

/** `roles` and `nodes` are `Leader.layerNode`, on `Roles.layer` and on the control plane of function nodes. */
export const strategies = ["gossip", "voters", "roles", "nodes"] as const
export type Strategy = typeof strategies[number]

export interface Term {
  readonly name: string
  readonly fence: number
  /** In seconds. */
  readonly start: number
  /** The members whose work was running when this term began, except paused ones. */
  readonly rivals: ReadonlyArray<string>
  /** Whether it replaced a leader that was still running or paused. */
  readonly isTakeover: boolean
}

export interface Options {
  readonly seed: number
  readonly strategy: Strategy
  readonly size: number
  /** The release of every other member. It does not apply to `nodes`, whose control plane is the host's. */
  readonly beside?: Releases.Release | undefined
  readonly verbose?: boolean | undefined
}

export interface Trial {
  readonly cluster: TestCluster.TestCluster<never, never>
  readonly names: ReadonlyArray<string>
  readonly terms: ReadonlyArray<Term>
  readonly releaseOf: (name: string) => Releases.Release
  /** The running members, oldest first. */
  readonly running: () => ReadonlyArray<string>
  /** The members that are doing the work, except paused ones. */
  readonly leaders: (among?: ReadonlyArray<string>) => ReadonlyArray<string>
  readonly start: (name: string) => Effect.Effect<void>
  readonly end: (how: "stop" | "kill" | "vanish", names: ReadonlyArray<string>) => Effect.Effect<void>
  readonly pause: (name: string) => Effect.Effect<void>
  readonly resume: (name: string) => Effect.Effect<void>
  /** Cuts these members off from the others. */
  readonly isolate: (side: ReadonlyArray<string>) => Effect.Effect<void>
  readonly cut: (link: { readonly from: string; readonly to: string }) => Effect.Effect<void>
  /** Sets whether a second job fails on this member. Only `roles` runs that job, with `moveFailingWork`. */
  readonly setFailing: (name: string, isFailing: boolean) => Effect.Effect<void>
  /** Whether every running member is healthy, and considers all the others alive. */
  readonly isCalm: Effect.Effect<boolean>
}

/** This checks the elections themselves. The `lease` simulation checks the leases on top of them. */
const prefer = "availability"

export const voters: ReadonlyArray<string> = ["m1", "m2", "m3"]

export const now: Effect.Effect<number> = Effect.map(Clock.currentTimeMillis, (millis) => millis / 1000)

export const wait = (seconds: number): Effect.Effect<void> => TestClock.adjust(Math.round(1000 * seconds))

/** Returns the seconds until the condition holds, or `Infinity` if that takes longer than `limit`. */
export const until = Effect.fnUntraced(function*(holds: () => boolean, limit: number): Effect.fn.Return<number> {
  const began = yield* now
  while (!holds()) {
    if ((yield* now) - began >= limit) return Infinity
    yield* wait(0.05)
  }
  return (yield* now) - began
})

const health = Membership.Membership.use(({ health }) => health)

const releaseOf = ({ beside, seed, strategy }: Options, name: string): Releases.Release => {
  const isOld = (Number(name.slice(1)) + Math.floor(seed / strategies.length)) % 2 === 0
  return isOld && beside !== undefined && strategy !== "nodes" ? beside : Releases.current
}

const makeCluster = (
  options: Options,
  job: (name: string) => Layer.Layer<never, never, Leader.Leader>,
  failures: ReadonlyMap<string, Latch.Latch>
): Effect.Effect<Trial["cluster"], never, Scope.Scope> => {
  const { beside, seed, strategy } = options
  const common = { seed, seeds: voters.slice(0, 2) }
  if (strategy === "nodes") {
    return TestCluster.makeNodes({
      ...common,
      layer: ({ name }) => Layer.provide(job(name), Leader.layerNodeWith({ prefer }))
    })
  }
  const secondJob = ({ Leader }: Releases.Release, name: string) =>
    Layer.provide(
      Leader.layerRun(
        "second job",
        () => Effect.andThen(failures.get(name)?.await ?? Effect.never, Effect.fail("broken"))
      ),
      Leader.layerNodeWith({ moveFailingWork: true, prefer })
    )
  const work = (release: Releases.Release, name: string) => {
    const { Leader, Roles } = release
    const leaders = {
      gossip: Leader.layer({ prefer }),
      voters: Layer.orDie(Leader.layerVoters({ voters })),
      roles: Layer.provide(
        Layer.merge(Leader.layerNodeWith({ prefer }), secondJob(release, name)),
        Layer.orDie(Roles.layer)
      )
    }
    return Layer.provide(job(name), leaders[strategy])
  }
  if (beside === undefined) return TestCluster.make({ ...common, layer: ({ name }) => work(Releases.current, name) })

  const join = [1, 2].map((host) => `10.0.0.${host}:${Releases.port}`)
  const layer = ({ ip, name }: TestCluster.Self) => {
    const release = releaseOf(options, name)
    return Layer.provideMerge(work(release, name), Releases.member(release, ip, { name, join }))
  }
  return TestCluster.make({ seed, seeds: [], layer })
}

/** Starts the members in order, and waits until they have settled. */
export const make = Effect.fnUntraced(function*(options: Options): Effect.fn.Return<Trial, never, Scope.Scope> {
  yield* TestClock.setTime(Date.UTC(2030, 0))
  const names = Array.from({ length: options.size }, (_, index) => `m${index + 1}`)
  const members = new Map<string, TestCluster.TestMember<never>>()
  const running = new Set<string>()
  const paused = new Set<string>()
  const working = new Set<string>()
  const failures = new Map(names.map((name) => [name, Latch.makeUnsafe()]))
  const terms: Array<Term> = []
  const leaders = (among: ReadonlyArray<string> = names) =>
    among.filter((name) => working.has(name) && !paused.has(name))
  const job = (name: string) =>
    Leader.layerRun("job", ({ fence }) =>
      Effect.acquireRelease(
        Effect.map(now, (start) => {
          terms.push({ name, fence, start, rivals: leaders(), isTakeover: working.size > 0 })
          working.add(name)
        }),
        () => Effect.sync(() => working.delete(name))
      ))
  const cluster = yield* Effect.provide(
    makeCluster(options, job, failures),
    Logger.layer(options.verbose === true ? [Logger.consoleLogFmt] : [])
  )
  const pick = (some: ReadonlyArray<string>) => some.flatMap((name) => members.get(name) ?? [])
  const each = <E>(
    some: ReadonlyArray<string>,
    act: (member: TestCluster.TestMember<never>) => Effect.Effect<void, E>
  ) => Effect.suspend(() => Effect.orDie(Effect.forEach(pick(some), act, { discard: true })))
  const start = (name: string) =>
    Effect.map(Effect.orDie(cluster.start(name)), (member) => {
      members.set(name, member)
      running.add(name)
    })
  for (const [index, name] of names.entries()) yield* Effect.andThen(start(name), wait(index < 3 ? 1 : 0.1))
  yield* wait(10)
  return {
    cluster,
    names,
    terms,
    releaseOf: (name) => releaseOf(options, name),
    leaders,
    start,
    running: () => [...running],
    end: (how, some) =>
      each(some, (member) =>
        Effect.map(member[how], () => {
          for (const set of [running, paused, working]) set.delete(member.name)
        })),
    pause: (name) => each([name], (member) => Effect.map(member.pause, () => void paused.add(name))),
    resume: (name) => each([name], (member) => Effect.map(member.resume, () => void paused.delete(name))),
    isolate: (side) => cluster.partition(pick(side), pick(names.filter((name) => !side.includes(name)))),
    cut: ({ from, to }) => each([from], (source) => each([to], (target) => cluster.cut(source, target))),
    setFailing: (name, isFailing) => Effect.asVoid(failures.get(name)?.[isFailing ? "open" : "close"] ?? Effect.void),
    isCalm: Effect.suspend(() => Effect.forEach(pick([...running]), (member) => member.run(health))).pipe(
      Effect.map((all) => all.every(({ alive, score }) => score === 0 && alive === running.size - 1)),
      Effect.orDie
    )
  }
})
