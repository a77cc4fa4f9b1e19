/** A simulated cluster whose members all keep trying to write, with the checks of the state's contract.
 *
 * The state is the set of the numbers written so far, so one copy is older than another if it lacks some of them. */
import { Context, Effect, Layer, Logger, Option, Schema, Stream } from "effect"
import { TestClock } from "effect/testing"
import { Handover, Leader, Roles, SharedStores } from "../../../src/index.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import { TestCluster } from "../../../src/testing/index.ts"

export type Property = "kept" | "graceful" | "departed" | "reported" | "converges" | "fences"

export class Violation extends Schema.TaggedError<Violation>()("Violation", {
  property: Schema.String,
  detail: Schema.String
}) {}

export interface Library {
  readonly Handover: typeof Handover
  readonly Roles: typeof Roles
  readonly SharedStores: typeof SharedStores
  readonly TestCluster: typeof TestCluster
}

export const current: Library = { Handover, Roles, SharedStores, TestCluster }

/** How a member is configured the next time that it starts. */
export interface Setup {
  readonly library: Library
  readonly seeds: ReadonlyArray<string>
  readonly eligible: boolean
  /** Whether its schema rejects every write. */
  readonly isPicky: boolean
  /** How long it takes to build the layers between `Roles.layer` and the state, in milliseconds. */
  readonly delay: number
}

type Numbers = ReadonlyArray<number>

/** The operations that a value and a map have in common. */
/** The `lease` simulation checks the default. */
const prefer = "availability"

type Refusal = Handover.InDoubt | Handover.InvalidEntry | Handover.NotMaster

export class Log extends Context.Service<Log, {
  readonly append: (n: number) => Effect.Effect<void, Refusal>
  readonly onMaster: Effect.Effect<Numbers, Refusal>
  readonly copy: Effect.Effect<Option.Option<Numbers>>
  readonly read: Effect.Effect<Numbers, Handover.NoCopy>
  readonly losses: Stream.Stream<Handover.Loss>
}>()("Log") {}

class Value extends Context.Service<Value, Handover.ReplicatedState<Numbers>>()("Value") {}
class Shards extends Context.Service<Shards, Handover.ReplicatedMap<Numbers>>()("Shards") {}

const anyNumbers = Schema.Array(Schema.Finite)
const noNumbers = anyNumbers.check(Schema.isMaxLength(0))
const keys = ["0", "1", "2"]
const orEmpty = Option.getOrElse((): Numbers => [])
const union = <E>(get: (key: string) => Effect.Effect<Option.Option<Numbers>, E>) =>
  Effect.map(Effect.forEach(keys, get), (all) => all.flatMap(orEmpty))

const valueLog = ({ isPicky, library }: Setup) =>
  Layer.effect(
    Log,
    Value.useSync((value) => ({ ...value, append: (n) => value.update((all) => [...all, n]), onMaster: value.get }))
  ).pipe(
    Layer.provide(library.Handover.layerState(Value, { schema: isPicky ? noNumbers : anyNumbers, initial: [], prefer }))
  )

const mapLog = ({ isPicky }: Setup) =>
  Layer.effect(
    Log,
    Shards.useSync(({ copy, get, losses, modify }) => ({
      append: (n) => modify(String(n % keys.length), (all) => [undefined, Option.some([...orEmpty(all), n])]),
      onMaster: union((key) => modify(key, (all) => [all, all])),
      copy: Effect.map(copy, Option.map((all) => [...all.values()].flat())),
      read: union(get),
      losses
    }))
  ).pipe(Layer.provide(Handover.layerMap(Shards, { schema: isPicky ? noNumbers : anyNumbers, prefer })))

const names = Array.from("abcdefghijklmnopqrstuvwxyz")
export const roleOf = Roles.Roles.use(({ current }) => Effect.map(current, ({ role }) => role))
export const violate = (property: Property, detail: string) => Effect.fail(new Violation({ property, detail }))
export const missing = (
  wanted: Iterable<number>,
  from: Numbers
): Numbers => [...new Set(wanted).difference(new Set(from))]

export interface Options {
  readonly seed: number
  readonly library: Library
  /** The release that provides membership. */
  readonly host: Library
  readonly isMap: boolean
  readonly verbose: boolean
}

export const make = Effect.fnUntraced(function*({ host, isMap, library, seed, verbose }: Options) {
  const random = Prng.make(seed)
  const below = (bound: number) => Prng.below(random, bound)
  const setups = new Map<string, Setup>()
  const setupOf = (name: string) => setups.get(name) as Setup
  const record = {
    /** The acknowledged writes that the state must still have. */
    acknowledged: new Set<number>(),
    /** The member that acknowledged each write. */
    writers: new Map<number, string>(),
    /** The state at the last check, when every replica had it. */
    copied: [] as Numbers,
    last: 0,
    fence: 0,
    isWriting: true,
    losses: 0,
    logged: 0
  }
  const write = (name: string) =>
    Effect.gen(function*() {
      const { append, losses } = yield* Log
      yield* Effect.forkScoped(Stream.runForEach(losses, () => Effect.sync(() => record.losses++)))
      const attempt = Effect.suspend(() => {
        const n = ++record.last
        if (!record.isWriting || setupOf(name).isPicky) return Effect.void
        return Effect.ignore(Effect.map(append(n), () => record.writers.set(n, name) && record.acknowledged.add(n)))
      })
      yield* Effect.forkScoped(Effect.forever(Effect.andThen(attempt, Effect.sleep(230))))
    })
  const logger = Logger.make(({ message }) => {
    if (String(message) === "state updates may be lost") record.logged++
  })
  const latency = [1, 5, 25][below(3)] ?? 1
  const cluster = yield* host.TestCluster.make({
    seed,
    network: { latency: [latency, 2 * latency] },
    seeds: [], // Each member has its own list.
    membership: ({ name }) => ({ join: setupOf(name).seeds.map((seed) => `10.0.0.${names.indexOf(seed) + 1}:7946`) }),
    layer: ({ name }) => {
      const setup = setupOf(name)
      return Layer.effectDiscard(write(name)).pipe(
        Layer.provideMerge(isMap ? mapLog(setup) : valueLog(setup)),
        Layer.provideMerge(Layer.effectDiscard(Effect.sleep(setup.delay))),
        Layer.provideMerge(Layer.merge(setup.library.Handover.layer, Leader.layerNodeWith({ prefer }))),
        Layer.provideMerge(setup.library.Roles.layerWith({ eligible: setup.eligible }))
      )
    }
  }).pipe(Effect.provide(Logger.layer(verbose ? [logger, Logger.consoleLogFmt] : [logger])))
  const running = new Map<string, Effect.Success<ReturnType<typeof cluster.start>>>()
  const member = (name: string) =>
    running.get(name) ?? (() => {
      throw new Error(`${name} is not running`)
    })()
  const withRole = (role: string) =>
    Effect.filter([...running.keys()], (name) => Effect.map(member(name).run(roleOf), (own) => own === role))
  const masters = Effect.suspend(() => withRole("master"))
  const end = (how: "stop" | "kill" | "vanish") => (name: string) =>
    Effect.suspend(() => {
      const ending = member(name)
      running.delete(name)
      return ending[how]
    })

  /** Waits for a single master that serves, and returns its state. */
  const settle = Effect.gen(function*() {
    for (let waited = 0; waited < 60; waited++) {
      yield* TestClock.adjust("1 second")
      const [master, ...rivals] = yield* masters
      if (master === undefined || rivals.length > 0) continue
      const views = Object.values(yield* cluster.views)
      if (!views.every((view) => [...running.keys()].every((name) => view[name] === "alive"))) continue
      const state = yield* member(master).run(Effect.option(Log.use(({ onMaster }) => onMaster)))
      if (Option.isSome(state)) return { master, state: state.value }
    }
    return yield* violate("converges", `the masters are [${(yield* masters).join()}] after a minute`)
  })

  return {
    isMap,
    below,
    record,
    cluster,
    running,
    member,
    setupOf,
    withRole,
    settle,
    /** The next names that have not been used. */
    unused: (count: number) => names.slice(setups.size, setups.size + count),
    start: (name: string, change: Partial<Setup> = {}) =>
      Effect.suspend(() => {
        const first = { library, seeds: [], ...setups.get(name) }
        setups.set(name, { ...first, eligible: true, isPicky: false, delay: 0, ...change })
        return Effect.map(cluster.start(name), (started) => running.set(name, started))
      }),
    stop: end("stop"),
    kill: end("kill"),
    vanish: end("vanish"),
    copyOf: (name: string) => Effect.map(member(name).run(Log.use(({ copy }) => copy)), orEmpty)
  }
})

export type Trial = Effect.Success<ReturnType<typeof make>>
