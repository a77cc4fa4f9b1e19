/** A simulated cluster whose members all keep using one map, and record what they see in a `History`. */
import { Clock, Context, Effect, identity, Layer, Logger, Option, Schedule, Schema, type Scope, Stream } from "effect"
import { type Handover, SharedMap } from "../../../../src/index.ts"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import { current, type Library } from "../Trial.ts"
import { type Client, History, leaseTime } from "./History.ts"

export interface Value {
  readonly n: number
  readonly plan?: "free" | "team"
  readonly mfa?: boolean
  readonly padding?: string
}

export class Stock extends Context.Service<Stock, SharedMap.SharedMap<Value>>()("Stock") {}
export class Extra extends Context.Service<Extra, Handover.SharedMap<Value>>()("Extra") {}

const schemas: Record<"wide" | "narrow", Schema.Codec<Value>> = {
  wide: Schema.Struct({
    n: Schema.Int,
    plan: Schema.optionalKey(Schema.Literals(["free", "team"])),
    mfa: Schema.optionalKey(Schema.Boolean),
    padding: Schema.optionalKey(Schema.String)
  }),
  narrow: Schema.Struct({ n: Schema.Int, plan: Schema.optionalKey(Schema.Literal("free")) })
}

/** How a member is configured the next time that it starts. */
export interface Setup {
  readonly library: Library
  readonly seeds: ReadonlyArray<string>
  readonly release: number
  readonly schema: keyof typeof schemas
  readonly hasExtra: boolean
  /** How far its wall clock is ahead, in milliseconds. */
  readonly skew: number
}

const letters = Array.from("abcdefghijklmnopqrstuvwxyz")
/** In alphabetical order. */
export const names = ["", "z", "zz"].flatMap((prefix) => letters.map((letter) => prefix + letter))
export const ipOf = (name: string) => `10.0.0.${names.indexOf(name) + 1}`
/** The first three members, which start as the master and its replicas, share a zone. */
export const zoneOf = (name: string) => name < "d" ? "east" : "west"
const lifetime = 2000
/** Picked from an empty list. */
const noKey = "none"

const skewed = (skew: () => number) =>
  Layer.effect(
    Clock.Clock,
    Clock.clockWith((clock) => {
      const currentTimeMillisUnsafe = () => clock.currentTimeMillisUnsafe() + skew()
      const own = { currentTimeMillisUnsafe, currentTimeMillis: Effect.sync(currentTimeMillisUnsafe) }
      return Effect.succeed(Object.assign(Object.create(clock), own))
    })
  )

interface Workload {
  readonly history: History
  readonly below: (bound: number) => number
  /** The oldest release that any member runs, which decides the calls that are available. */
  isRunning: boolean
  busy: Set<Client>
  last: number
}

/** The calls that a client makes. A call that fails says nothing, except where noted. */
const callsOf = (load: Workload, client: Client, map: Stock["Service"]) => {
  const { below, history } = load
  const now = Clock.currentTimeMillis
  const receipt = Effect.map(now, (at) => ({ at, by: client }))
  const pick = (keys: Iterable<string>) => ((all) => all[below(all.length)] ?? noKey)([...keys])
  const read = Effect.fnUntraced(function*(key: string) {
    const began = yield* now
    history.read(client, key, Option.getOrUndefined(yield* map.get(key))?.n ?? 0, began)
  })
  const write = Effect.gen(function*() {
    const n = ++load.last
    yield* map.set(client.key, { n })
    history.registers.set(client.key, [...history.registers.get(client.key) ?? [], { n, ...yield* receipt }])
    yield* read(client.key)
  })
  const readAny = Effect.suspend(() => read(pick(history.registers.keys())))
  const add = Effect.gen(function*() {
    const key = `key ${++load.last}`
    yield* map.set(key, { n: 1 })
    history.present.set(key, yield* receipt)
  })
  const removable = () =>
    pick(history.present.keys().filter((key) => history.settled.has(key) && !history.unsure.has(key)))
  const remove = Effect.fnUntraced(function*(key: string) {
    if (key === noKey) return
    history.unsure.add(key)
    yield* map.remove(key)
    history.removed.set(key, yield* receipt)
  })
  const confirm = Effect.gen(function*() {
    const key = pick(history.registers.keys())
    const began = yield* now
    history.confirm(client, key, Option.getOrUndefined(yield* map.update(key, identity))?.n ?? 0, began)
    yield* read(key)
  })
  const count = Effect.gen(function*() {
    const { counter } = history
    counter.failed++
    const result = yield* map.update("counter", Option.map((value) => ({ ...value, n: value.n + 1 })))
    counter.failed--
    counter.results.push({ n: Option.getOrUndefined(result)?.n ?? 0, by: client })
  })
  const lease = Effect.gen(function*() {
    const began = yield* now
    const take = SharedMap.set({ n: 1 }, { ttl: leaseTime })
    history.lease.pending++
    const isGranted = yield* map.transact(
      "brief lease",
      (entry) => Option.isSome(entry) ? [false, SharedMap.keep] : [true, take]
    ).pipe(
      Effect.onError(() => Effect.map(now, (at) => void (history.lease.latest = at))),
      Effect.ensuring(Effect.sync(() => history.lease.pending--))
    )
    history.attempt(isGranted, began, yield* now)
  })
  const expire = Effect.gen(function*() {
    const [key, began] = [`brief ${++load.last}`, yield* now]
    yield* map.set(key, { n: 1 }, { ttl: lifetime })
    const written = yield* now
    yield* Effect.forkScoped(Effect.ignore(Effect.gen(function*() {
      yield* Effect.sleep(below(2 * lifetime))
      const [from, isPresent, to] = [yield* now, Option.isSome(yield* map.get(key)), yield* now]
      if (isPresent ? from > written + lifetime + 200 : to < began + lifetime - 300 && client.lostAt < began) {
        history.violate(
          "expiry",
          `${client.name} wrote ${key} at ${began}, and at ${from} it is ${isPresent ? "" : "not "}there`
        )
      }
    })))
  })
  const routine: Array<Effect.Effect<void, Error, Scope.Scope>> = [
    write,
    write,
    readAny,
    readAny,
    readAny,
    add,
    Effect.suspend(() => remove(removable())),
    count,
    confirm,
    expire,
    lease,
    lease
  ]
  return { add, count, remove, removable, routine, write }
}

export class Calls extends Context.Service<Calls, ReturnType<typeof callsOf>>()("Calls") {}

const follow = (history: History, client: Client, { entries }: Stock["Service"]) => {
  let all = new Map<string, number | undefined>()
  return Stream.runForEach(entries, (event) =>
    Effect.sync(() => {
      if (event._tag === "Reset") [all, client.mirror] = [new Map(), undefined]
      else if (event._tag === "Synced") client.mirror = all
      else if (event._tag === "Remove") {
        const isOld = client.mirror === undefined && history.buried.has(event.key)
        if (isOld) history.violate("stream", `${client.name} listed the earlier removal of ${event.key}`)
        all.delete(event.key)
      } else all.set(event.key, event._tag === "Set" ? event.value.n : undefined)
    })).pipe(Effect.retry(Schedule.spaced(500)))
}

export interface Options {
  readonly seed: number
  /** The release that the members start on. */
  readonly library: Library
  /** Set if members of two releases will meet. */
  readonly isMixed: boolean
  readonly minorityTimeout: number | undefined
  /** The release of about half of the members. */
  readonly beside: Library | undefined
  readonly spreadBy: "zone" | undefined
  readonly verbose: boolean
}

export const make = Effect.fnUntraced(
  function*({ beside, isMixed, library, minorityTimeout, seed, spreadBy, verbose }: Options) {
    const random = Prng.make(seed + 1e6)
    const releases = Prng.make(seed)
    const below = (bound: number) => Prng.below(random, bound)
    const history = new History()
    const load: Workload = { history, below, isRunning: false, busy: new Set(), last: 0 }
    const setups = new Map<string, Setup>()
    const setupOf = (name: string) => setups.get(name) as Setup
    const clients = new Map<string, Client & { readonly follows: boolean }>()
    const layer = ({ name }: { readonly name: string }) => {
      const { hasExtra, library: { Handover, Roles }, schema } = setupOf(name)
      const client = {
        name,
        key: `${name}${++load.last}`,
        seen: new Map(),
        lostAt: -Infinity,
        hasEnded: false,
        mirror: undefined,
        follows: below(4) === 0
      }
      clients.set(name, client)
      const onLoss = (loss: Handover.Loss) =>
        Effect.sync(() => {
          history.losses.push(loss)
          if (loss.reason === "failover" || loss.reason === "reset") client.lostAt = clock.currentTimeMillisUnsafe()
        })
      const work = Effect.gen(function*() {
        const map = yield* Stock
        const calls = callsOf(load, client, map)
        yield* (yield* Roles.Roles).changes.pipe(
          Stream.changesWith((a, b) => a.master === b.master),
          Stream.drop(1),
          Stream.filter(({ reign }) => reign?.kind !== "granted"),
          Stream.runForEach(() =>
            Effect.map(Clock.currentTimeMillis, (now) => history.splitAt = history.electedAt = now)
          ),
          Effect.forkScoped
        )
        if (client.follows) yield* Effect.forkScoped(follow(history, client, map))
        const call = Effect.suspend(() => {
          if (!load.isRunning) return Effect.void
          load.busy.add(client)
          const began = clock.currentTimeMillisUnsafe()
          return Effect.map(
            Effect.ignore(calls.routine[below(calls.routine.length)] ?? Effect.void),
            () => {
              load.busy.delete(client)
              const took = clock.currentTimeMillisUnsafe() - began
              if (took >= 30_000 && library === current) history.violate("turns", `a call on ${name} took ${took} ms`)
            }
          )
        })
        yield* Effect.forkScoped(Effect.forever(Effect.flatMap(call, () => Effect.sleep(50 + below(900)))))
        return calls
      })
      const options = { schema: schemas[schema], prefer: "availability", onLoss, spreadBy } as const
      const extra = hasExtra ? Handover.layerMap(Extra, options) : Layer.succeed(Extra, undefined as never)
      return Layer.provideMerge(
        Layer.effect(Calls, work),
        Layer.merge(Handover.layerMap(Stock, options), extra).pipe(
          Layer.provideMerge(Roles.layer),
          Layer.provide(skewed(() => setupOf(name).skew))
        )
      )
    }
    const clock = yield* Clock.Clock
    const latency = [1, 5, 25][below(3)] ?? 1
    const cluster = yield* (isMixed ? current : library).TestCluster.make({
      seed,
      network: { latency: [latency, 2 * latency] },
      seeds: [], // Each member has its own list.
      membership: ({ name }) => ({
        join: setupOf(name).seeds.map((seed) => `${ipOf(seed)}:7946`),
        minorityTimeout,
        metadata: new TextEncoder().encode(
          JSON.stringify({ release: `${setupOf(name).release}`, tags: { zone: zoneOf(name) } })
        )
      }),
      layer
    }).pipe(Effect.provide(Logger.layer(verbose ? [Logger.consoleLogFmt] : [])))
    const running = new Map<string, Effect.Success<ReturnType<typeof cluster.start>>>()
    const member = (name: string) => running.get(name) as Effect.Success<ReturnType<typeof cluster.start>>
    const end = (how: "stop" | "kill" | "vanish") => (name: string) =>
      Effect.suspend(() => {
        const ending = member(name)
        running.delete(name)
        Object.assign(clients.get(name) ?? {}, { hasEnded: true })
        return ending[how]
      })
    return {
      below,
      history,
      load,
      cluster,
      clients,
      running,
      member,
      setupOf,
      spreadBy,
      minorityTimeout,
      setClock: (name: string, ahead: number) =>
        void setups.set(name, { ...setupOf(name), skew: setupOf(name).skew + ahead }),
      frozen: new Set<string>(),
      /** The next names that have not been used. */
      unused: (count: number) => names.slice(setups.size, setups.size + count),
      start: (name: string, change: Partial<Setup> = {}) =>
        Effect.suspend(() => {
          const first: Setup = {
            library: beside !== undefined && Prng.below(releases, 2) === 0 ? beside : library,
            seeds: [],
            release: 1,
            schema: "wide",
            hasExtra: false,
            skew: 0
          }
          setups.set(name, { ...first, ...setups.get(name), ...change })
          return Effect.map(cluster.start(name), (started) => running.set(name, started))
        }),
      stop: end("stop"),
      kill: end("kill"),
      vanish: end("vanish")
    }
  }
)

export type Shop = Effect.Success<ReturnType<typeof make>>
