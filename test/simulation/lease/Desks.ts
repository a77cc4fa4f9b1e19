/** A cluster whose members all campaign for two jobs, and issue tickets from a value and from a map. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Handover, Leader } from "../../../src/index.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import * as Releases from "../network/Releases.ts"

class Last extends Context.Service<Last, Handover.ReplicatedState<number>>()("Last") {}
class Counts extends Context.Service<Counts, Handover.SharedMap<number>>()("Counts") {}

export const activities = ["gossip", "master", "value", "map"] as const
export type Activity = typeof activities[number]

export interface Options {
  readonly seed: number
  readonly size: number
  readonly latencyMs: number
  /** The release that every member starts on. */
  readonly from?: Releases.Release | undefined
  readonly verbose?: boolean | undefined
}

/** Checks each step of the members' work as it happens. */
export class Ledger {
  readonly violations: Array<string> = []
  readonly losses: Array<string> = []
  /** When each activity last made progress, in milliseconds. */
  readonly progress = new Map<Activity, number>()
  /** A member on 0.11.0 derives its fences differently. */
  checksFences = true
  readonly #terms = new Map<Activity, { readonly name: string; readonly fence: number; readonly term: object }>()
  readonly #ended = new WeakSet<object>()
  readonly #changes = new Map<Activity, number>()
  readonly #tickets = new Map<string, string>()
  /** The highest ticket that a master has read from the value. */
  highestRead = 0

  violate(now: number, property: string, problem: string): void {
    this.violations.push(`[${property}] at ${(now % 1e7 / 1000).toFixed(3)} s, ${problem}`)
  }

  /** A term that acts again after a later one has acted overlaps that one. */
  lead(job: Activity, name: string, term: Leader.Term, now: number): void {
    const last = this.#terms.get(job)
    if (this.#ended.has(term)) this.violate(now, "alone", `${name} and ${last?.name} both lead ${job}`)
    else if (last !== undefined && last.term !== term) {
      this.#ended.add(last.term)
      this.#changes.set(job, this.standing(job).terms + 1)
      if (this.checksFences && term.fence <= last.fence) {
        this.violate(now, "fence", `${name}'s fence for ${job} is lower`)
      }
    }
    this.#terms.set(job, { name, term, fence: term.fence })
    this.progress.set(job, now)
  }

  standing(job: Activity): { readonly leader: string | undefined; readonly terms: number } {
    return { leader: this.#terms.get(job)?.name, terms: this.#changes.get(job) ?? 0 }
  }

  issue(desk: Activity, name: string, ticket: number, now: number): void {
    const first = this.#tickets.get(`${desk} ${ticket}`)
    if (first !== undefined) {
      this.violate(now, "once", `${first} and ${name} both issued ticket ${ticket} from the ${desk}`)
    }
    this.#tickets.set(`${desk} ${ticket}`, name)
    this.progress.set(desk, now)
  }

  /** After the operator has accepted a loss, tickets may repeat. */
  forgetTickets(): void {
    this.#tickets.clear()
    this.highestRead = 0
  }
}

const every = <E, R>(ms: number, step: Effect.Effect<unknown, E, R>) =>
  Effect.forever(Effect.andThen(Effect.ignore(step), Effect.sleep(ms)))

const work = ({ Handover, Leader, Roles }: Releases.Release, ledger: Ledger, name: string) => {
  const note = (record: (now: number) => void) => Effect.map(Clock.currentTimeMillis, record)
  const job = (activity: Activity) =>
    Leader.layerRun(
      activity,
      (term) => every(100, Effect.andThen(term.ensureLeading, note((now) => ledger.lead(activity, name, term, now))))
    )
  const desk = <E, R>(activity: Activity, ms: number, next: Effect.Effect<number, E, R>) =>
    Layer.effectDiscard(Effect.forkScoped(
      every(ms, Effect.flatMap(next, (ticket) => note((now) => ledger.issue(activity, name, ticket, now))))
    ))
  const nextTicket = Last.use(({ modify }) =>
    modify((last) => [{ ticket: last + 1, read: ledger.highestRead }, last + 1])
  )
  const checkRead = ({ read, ticket }: Effect.Success<typeof nextTicket>) =>
    note((now) =>
      ticket <= read && ledger.violate(now, "read", `a master read ticket ${read}, which was then discarded`)
    )
  const isMaster = Roles.Roles.use(({ current }) => Effect.map(current, ({ role }) => role === "master"))
  const readAsMaster = Effect.gen(function*() {
    if (!(yield* isMaster)) return
    const last = yield* Last.use(({ read }) => read)
    if (yield* isMaster) ledger.highestRead = Math.max(ledger.highestRead, last)
  })
  const increment = (count: Option.Option<number>) => Option.some(Option.getOrElse(count, () => 0) + 1)
  const onLoss = ({ message, reason }: Handover.Loss) =>
    Effect.sync(() => void ledger.losses.push(`${reason}: ${message}`))

  return Layer.mergeAll(
    Layer.provide(job("gossip"), Leader.layer()),
    Layer.provide(job("master"), Leader.layerNode),
    desk("value", 200, Effect.map(Effect.tap(nextTicket, checkRead), ({ ticket }) => ticket)),
    Layer.effectDiscard(Effect.forkScoped(every(700, readAsMaster))),
    desk("map", 900, Effect.map(Counts.use(({ update }) => update("tickets", increment)), Option.getOrThrow))
  ).pipe(
    Layer.provide(Handover.layerState(Last, { schema: Schema.Int, initial: 0, onLoss })),
    Layer.provide(Handover.layerMap(Counts, { schema: Schema.Int, onLoss })),
    Layer.provideMerge(Roles.layer)
  )
}

/** `old` names the members that are still on the first release. */
export const make = Effect.fnUntraced(function*({ from, latencyMs, seed, size, verbose }: Options) {
  const ledger = new Ledger()
  const names = Array.from({ length: size }, (_, index) => `m${index + 1}`)
  const old = new Set(from === undefined ? [] : names)
  const join = names.slice(0, 3).map((_, index) => `10.0.0.${index + 1}:${Releases.port}`)
  const layer = ({ ip, name }: TestCluster.Self) => {
    if (from === undefined) return work(Releases.current, ledger, name)
    const release = old.has(name) ? from : Releases.current
    return Layer.provideMerge(work(release, ledger, name), Releases.member(release, ip, { name, join }))
  }
  const cluster = yield* TestCluster.make({
    seed,
    seeds: from === undefined ? names.slice(0, 3) : [],
    network: { latency: [latencyMs, 2 * latencyMs] },
    layer
  }).pipe(Effect.provide(Logger.layer(verbose === true ? [Logger.consoleLogFmt] : [])))
  return { cluster, ledger, names, old }
})
