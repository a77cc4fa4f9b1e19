/** Generates a schedule of deploys and faults from a seed, and checks the `History` of a map that lives through it. */
import { Clock, Effect, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { current, type Library, Violation } from "../Trial.ts"
import * as Bursts from "./Bursts.ts"
import {
  all,
  awaitReady,
  copy,
  freeze,
  get,
  others,
  pass,
  pick,
  rolesOf,
  set,
  settle,
  split,
  type Step,
  thaw,
  together,
  workersOf
} from "./Control.ts"
import * as Crashes from "./Crashes.ts"
import * as Endings from "./Endings.ts"
import * as Links from "./Links.ts"
import * as Pauses from "./Pauses.ts"
import * as Shop from "./Shop.ts"
import * as Survivors from "./Survivors.ts"

const { Extra } = Shop

const roll = Effect.fnUntraced(function*(shop: Shop.Shop, change: Partial<Shop.Setup>) {
  const release = Math.max(...all(shop).map((name) => shop.setupOf(name).release)) + shop.below(2)
  for (const name of shop.below(2) === 0 ? all(shop) : all(shop).reverse()) {
    yield* shop.stop(name)
    yield* pass(shop, shop.below(300))
    yield* shop.start(name, { release, ...change })
    yield* awaitReady(shop, name)
  }
  return true
})

const startGreen = Effect.fnUntraced(function*(shop: Shop.Shop, isRelease: boolean) {
  const [blue, green] = [all(shop), shop.unused(2)]
  const { release, seeds, ...setup } = shop.setupOf(blue[0] ?? "")
  for (const name of green) {
    yield* shop.start(name, {
      ...setup,
      seeds: [...seeds, ...green.slice(0, 1)],
      release: isRelease ? release + 10 : release
    })
  }
  for (const name of green) yield* awaitReady(shop, name)
  yield* pass(shop, 500)
  const holders = yield* Effect.filter(green, (name) => Effect.map(shop.member(name).run(copy), Option.isSome))
  if (isRelease && holders.length === 0) shop.history.violate("ready", "no member of the new release has a copy")
  return blue
})

export const steps = {
  rolling: (shop) => roll(shop, {}),
  /** The older release cannot decode one value, and does not know a field of another. */
  rollback: Effect.fnUntraced(function*(shop) {
    yield* roll(shop, { schema: "narrow" })
    // Only the newer release can tell whether its field has survived.
    const name = pick(shop, all(shop))
    yield* shop.stop(name)
    yield* shop.start(name, { schema: "wide" })
    yield* awaitReady(shop, name)
    return true
  }),
  "add-map": Effect.fnUntraced(function*(shop) {
    const name = pick(shop, all(shop))
    yield* shop.stop(name)
    yield* shop.start(name, { hasExtra: true })
    yield* awaitReady(shop, name)
    yield* shop.member(name).run(Extra.use(({ set }) => set("key", { n: 1 })))
    yield* roll(shop, { hasExtra: false })
    yield* shop.stop(name)
    yield* shop.start(name, { hasExtra: true })
    yield* awaitReady(shop, name)
    const found = yield* shop.member(name).run(Extra.use(({ get }) => get("key")))
    if (Option.isNone(found)) shop.history.violate("kept", "a map did not survive a release that lacked it")
    return true
  }),
  "blue-green": Effect.fnUntraced(function*(shop) {
    yield* together(yield* startGreen(shop, shop.below(2) === 0), shop.stop)
    return true
  }),
  /** The master freezes, the other old members stop, and the master is killed. */
  "blue-frozen": Effect.fnUntraced(function*(shop, master) {
    const blue = yield* startGreen(shop, shop.below(2) === 0)
    yield* freeze(shop, master)
    shop.history.crashes.push(yield* Clock.currentTimeMillis)
    yield* together(blue.filter((name) => name !== master), shop.stop)
    yield* shop.kill(master)
    shop.frozen.clear()
    return false
  }),
  freeze: Effect.fnUntraced(function*(shop, master) {
    const name = pick(shop, [master, master, pick(shop, all(shop))])
    yield* freeze(shop, name)
    yield* pass(shop, 300 + shop.below(shop.below(2) === 0 ? 3000 : 14_000))
    yield* thaw(shop, name)
    yield* shop.member(name).run(Effect.ignore(set("resumed", { n: 1 })))
    return false
  }),
  /** Traffic stops in one direction, or in both, between two members. Or a worker reaches only the other workers. */
  link: Effect.fnUntraced(function*(shop, master) {
    const [worker, ...peers] = yield* workersOf(shop)
    if (worker !== undefined && peers.length > 0 && shop.below(2) === 0) {
      yield* shop.cluster.partition([shop.member(worker)], others(shop, worker, ...peers).map(shop.member))
    }
    const from = pick(shop, [master, master, pick(shop, all(shop))])
    const ends = [from, pick(shop, others(shop, from))].map(shop.member)
    for (const [a, b] of [[ends], [ends.toReversed()], [ends, ends.toReversed()]][shop.below(3)] ?? []) {
      if (a && b) yield* shop.cluster.cut(a, b)
    }
    yield* pass(shop, 7000 + shop.below(6000))
    yield* shop.cluster.heal
    return false
  }),
  partition: Effect.fnUntraced(function*(shop) {
    const { history } = shop
    const first = pick(shop, all(shop))
    const side = [first, ...others(shop, first).slice(1).filter(() => shop.below(3) === 0)]
    const sides = [side, others(shop, ...side)]
    const workers = yield* workersOf(shop)
    yield* split(shop, side)
    // Workers on their own must first find that every other member has failed, and then wait for a copy.
    const longMs = side.every((name) => workers.includes(name)) ? 25_000 : 8000
    yield* pass(shop, 2000 + shop.below(2) * longMs)
    const key = `contested ${shop.load.last}`
    const accepted: Array<number> = []
    for (const [n, members] of sides.entries()) {
      const name = pick(shop, members)
      const former = (yield* rolesOf(shop, name)).reign?.id
      if (!(yield* shop.member(name).run(Effect.isSuccess(set(key, { n }))))) continue
      // The first attempt may yet reach the other side, and equal values do not conflict.
      if ((yield* rolesOf(shop, name)).reign?.id !== former) {
        yield* shop.member(name).run(set(key, { n, mfa: true }))
        // It is also stamped above the limit of that attempt, which is ahead of the clock.
        yield* pass(shop, 1000)
      }
      accepted.push(n)
      yield* pass(shop, 200)
    }
    yield* shop.cluster.heal
    const master = yield* settle(shop)
    const found = (yield* shop.member(master).run(get(key)))?.n
    const isSkewed = all(shop).some((name) => shop.setupOf(name).skew !== 0)
    if (accepted.length > 0 && found === undefined) history.violate("kept", `${key} is gone`)
    if (accepted.length < 2) return false
    if (found !== 1 && !isSkewed) history.violate("conflict", `${key} kept the earlier write`)
    if (!history.losses.some(({ keys }) => keys?.includes(key))) history.violate("conflict", `no loss names ${key}`)
    return false
  }),
  crash: Effect.fnUntraced(function*(shop, master) {
    shop.history.crash = "alone"
    shop.history.crashes.push(yield* Clock.currentTimeMillis)
    yield* (shop.below(3) === 0 ? shop.vanish : shop.kill)(master)
    yield* pass(shop, shop.below(2500))
    yield* shop.start(master)
    return false
  }),
  /** A member that is not a seed restarts while it cannot reach the others. */
  stranded: Effect.fnUntraced(function*(shop) {
    const name = all(shop).at(-1) ?? ""
    if (shop.setupOf(name).seeds.includes(name)) return true
    yield* shop.stop(name)
    yield* split(shop, [name])
    yield* shop.start(name)
    yield* pass(shop, 7000)
    yield* shop.cluster.heal
    return true
  }),
  ...Crashes.steps,
  ...Endings.steps,
  ...Pauses.steps,
  ...Survivors.steps,
  ...Bursts.steps,
  ...Links.steps
} satisfies Record<string, Step>

export type Name = keyof typeof steps

/** Stops the clients, lets the cluster settle and checks it. Returns the master. */
const check = Effect.fnUntraced(function*(shop: Shop.Shop, isGraceful: boolean) {
  const { history, load } = shop
  load.isRunning = false
  const master = yield* settle(shop)
  while (all(shop).some((name) => load.busy.has(shop.clients.get(name) as never))) yield* pass(shop, 500)
  yield* pass(shop, 1000)
  const values = Option.getOrThrow(yield* shop.member(master).run(copy))
  const isLasting = ([key]: readonly [string, unknown]) => !key.startsWith("brief") && key !== "team"
  const map = new Map([...values].filter(isLasting).map(([key, { n }]) => [key, n]))
  history.checkpoint(map, isGraceful)
  const sample = ["counter", pick(shop, [...map.keys()]), pick(shop, [...history.removed.keys(), "none"])]
  for (const name of all(shop)) {
    const [member, client, { schema }] = [shop.member(name), shop.clients.get(name), shop.setupOf(name)]
    const [team, ...found] = yield* member.run(
      Effect.forEach(["team", ...sample], (key) => Effect.option(get(key)), { concurrency: 4 })
    )
    if (found.some(Option.isNone)) history.violate(schema === "wide" ? "converges" : "readable", `${name} cannot read`)
    else if (found.some((value, at) => Option.getOrThrow(value)?.n !== map.get(sample[at] ?? ""))) {
      history.violate("converges", `${name} reads ${JSON.stringify(found)} from ${sample.join()}`)
    }
    const plan = Option.match(team ?? Option.none(), { onNone: () => "unreadable", onSome: (value) => value?.plan })
    if (plan !== (schema === "wide" ? "team" : "unreadable")) {
      history.violate("readable", `${name} finds the team's plan ${plan}`)
    }
    if (schema === "wide" && Option.getOrUndefined(found[0] ?? Option.none())?.mfa !== true) {
      history.violate("readable", `${name} finds that the counter lost its extra field`)
    }
    const mirror = [...client?.mirror ?? []].filter(isLasting)
    if (client?.follows && (mirror.length !== map.size || mirror.some(([key, n]) => map.get(key) !== n))) {
      history.violate("stream", `${name} has ${mirror.length} entries from its stream, and the map has ${map.size}`)
    }
    if (client) client.lostAt = -Infinity
    client?.seen.clear()
  }
  return master
})

export interface Options {
  readonly seed: number
  /** The steps to choose from. Default: all. */
  readonly only?: ReadonlyArray<Name> | undefined
  /** The release that the members start on. Default: this one. */
  readonly library?: Library | undefined
  /** Rolling deploys of other releases, which replace the steps. */
  readonly releases?: ReadonlyArray<Library> | undefined
  /** The release of about half of the members. */
  readonly beside?: Library | undefined
  /** The number of members. Default: 2 to 32, by the seed. */
  readonly size?: number | undefined
  readonly verbose?: boolean | undefined
}

const play = Effect.fnUntraced(
  function*(shop: Shop.Shop, size: number, { only, releases }: Options, done: Array<string>) {
    const names = shop.unused(size)
    const seeds = names.slice(0, 1 + shop.below(2))
    const skewed = shop.below(5) === 0 ? pick(shop, names) : undefined
    done.push(
      `${size} members with the seeds ${seeds.join("")}, spreadBy ${shop.spreadBy}, wrong clock on ${skewed}`
    )
    for (const name of names) {
      yield* shop.start(name, { seeds, skew: name === skewed ? [-3_600_000, 3_600_000][shop.below(2)] ?? 0 : 0 })
      yield* TestClock.adjust(100)
    }
    yield* TestClock.adjust(2500)
    yield* shop.member("a").run(
      Effect.andThen(set("team", { n: 1, plan: "team" }), set("counter", { n: 0, mfa: true }))
    )
    shop.load.isRunning = true
    yield* pass(shop, 1500)
    let master = yield* check(shop, true)
    const choices = only ?? Object.keys(steps) as Array<Name>
    const plan = releases?.map((library): [string, Step] => ["another release", () => roll(shop, { library })]) ??
      Array.from({ length: [2, 3][shop.below(6)] ?? 1 }, () => pick(shop, choices)).map((
        name
      ): [string, Step] => [name, steps[name as Name]])
    for (const [name, step] of plan) {
      done.push(name)
      shop.load.isRunning = true
      yield* pass(shop, 200 + shop.below(600))
      const isGraceful = yield* step(shop, master)
      yield* pass(shop, 1000)
      master = yield* check(shop, isGraceful)
    }
  }
)

/** Runs one schedule, and describes each property that it violates. */
export const run = (options: Options): Effect.Effect<ReadonlyArray<string>> =>
  Effect.gen(function*() {
    const { beside, library = current, releases, seed, verbose = false } = options
    yield* TestClock.setTime(Date.UTC(2030, 0))
    // The election's timeout changes at 10 and 32 members.
    const isLarge = seed % 5 === 0
    const size = options.size ?? (isLarge ? seed % 25 === 0 ? 32 : 10 : [2, 3, 2, 4, 3, 5, 4][seed % 7] ?? 2)
    const isMixed = releases !== undefined || beside !== undefined
    const hasOptions = releases === undefined
    // Only a cluster of five or more has enough workers to form a zone without a replica.
    const spreadBy = hasOptions && size >= 5 && seed % 4 === 1 ? "zone" : undefined
    const minorityTimeout = library === current && !isMixed && seed % 3 === 2 ? 30_000 : undefined
    const shop = yield* Shop.make({ seed, library, beside, minorityTimeout, isMixed, spreadBy, verbose })
    const done: Array<string> = []
    yield* Effect.catch(
      play(shop, size, options, done),
      (error) =>
        Effect.sync(() => shop.history.violate("converges", Schema.is(Violation)(error) ? error.detail : String(error)))
    )
    yield* together(all(shop), shop.kill)
    if (shop.history.reads === 0) shop.history.violate("converges", "no read succeeded")
    return Array.from(
      shop.history.violations,
      ([property, detail]) => `seed ${seed} (${done.join("; ")}): [${property}] ${detail}`
    )
  }).pipe(Effect.scoped, Effect.orDie, Effect.provide(TestClock.layer()))
