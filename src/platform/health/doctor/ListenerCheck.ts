/** Requests the cluster's domains through this node's public listeners, from another machine if there is one.
 *
 * The listeners answer `checkPath` themselves, so no function is called. Some networks never let machines reach each
 * other's public ports. An address therefore fails only if it has been reached before, or if this node cannot reach the
 * listener either. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Problem } from "../../../library/actor/Problem.ts"
import { Store } from "../../../library/cluster/Store.ts"
import { formatAddress } from "../../../library/membership/Transport.ts"
import { formatList } from "../../api/NameList.ts"
import * as HostName from "../../certificates/HostName.ts"
import * as Inventory from "../../certificates/Inventory.ts"
import type { Outcome } from "../../upgrade/Baseline.ts"
import type { Probes } from "./LinkProbe.ts"
import { Listeners, type Visit } from "./ProbeRpc.ts"

export const check = "public"

/** The file that lists the addresses which another machine has reached. */
const reachedPath = "reached-listeners"
const maxHosts = 8

/** Has another node make the requests. Returns undefined if it did not respond. */
export type Witness = (visits: ReadonlyArray<Visit>) => Effect.Effect<ReadonlyArray<string | null> | undefined>

export interface Options {
  /** The addresses of a listener that is bound to every interface. */
  readonly addresses: ReadonlyArray<string>
  /** Each is asked only if the requests of those before it have not all succeeded. */
  readonly witnesses: ReadonlyArray<Witness>
  /** Whether to request several domains, instead of the next one in turn. */
  readonly isThorough: boolean
}

export interface Result {
  readonly problems: ReadonlyArray<Problem>
  readonly outcomes: ReadonlyArray<Outcome>
}

const isLoopback = (address: string): boolean => address.startsWith("127.") || address === "::1"
const isAny = (address: string): boolean => ["", "0.0.0.0", "::"].includes(address)
const placeOf = ({ address, port }: Visit): string => formatAddress({ host: address, port })
const urlOf = ({ domain, isSecure }: Visit): string => `${isSecure ? "https" : "http"}://${domain}`

/** Returns each visit's error as other machines see it: null if one of them succeeded, undefined if none could try. */
const askOthers = Effect.fnUntraced(function*(visits: ReadonlyArray<Visit>, witnesses: ReadonlyArray<Witness>) {
  const errors = new Map<Visit, string | null | undefined>()
  for (const witness of witnesses) {
    const open = visits.filter((visit) => errors.get(visit) !== null && !isLoopback(visit.address))
    const results = open.length === 0 ? [] : yield* witness(open)
    if (results !== undefined) open.forEach((visit, at) => errors.set(visit, results[at]))
  }
  return errors
})

type Verdict = "down" | "blocked" | "unseen"

const describe = (verdict: Verdict, group: ReadonlyArray<{ visit: Visit; error: string }>, file: string): Problem => {
  const list = (text: (each: typeof group[number]) => string) => formatList(Arr.dedupe(group.map(text)))
  const urls = list(({ visit }) => urlOf(visit))
  const places = list(({ visit }) => placeOf(visit))
  const cause = list(({ error }) => error)
  switch (verdict) {
    case "down":
      return {
        check,
        subject: verdict,
        message: `no answer for ${urls} at ${places}, even on the machine itself (${cause})`,
        remedy: "Check the machine's firewall, its --public and --public-tls settings, and `shoal cert list`."
      }
    case "blocked":
      return {
        check,
        subject: verdict,
        message: `other machines no longer get an answer for ${urls} at ${places} (${cause})`,
        remedy: `Open these ports in the firewall. If it blocks only other machines, and on purpose, delete ${file}.`
      }
    case "unseen":
      return {
        check,
        subject: verdict,
        message: `${places} could be checked only from the machine itself (${cause})`,
        remedy: "Let another machine reach these ports, or watch your domains with an external uptime service.",
        isWarning: true
      }
  }
}

export const make = Effect.fnUntraced(function*(requestAll: Probes["visit"]) {
  const store = yield* Store
  const bound = yield* Listeners
  /** An inherited socket can have port 0 until this node takes it over. Its previous owner checks it until then. */
  const listeners = () => {
    const { public: plain, publicTls: tls } = bound()
    return [plain && { ...plain, isSecure: false }, tls && { ...tls, isSecure: true }]
      .filter((_) => _ !== undefined).filter(({ port }) => port !== 0)
  }
  let turn = 0
  /** Domains that failed are requested again until they answer. */
  let failing: ReadonlyArray<string> = []

  const plan = Effect.fnUntraced(function*({ addresses, isThorough }: Options) {
    const { certificates, wanted } = yield* Inventory.read(undefined)
    turn++
    return listeners().flatMap(({ host, isSecure, port }) => {
      const all = [...wanted].filter((domain) => !isSecure || HostName.lookup(certificates, domain) !== undefined)
      const next = isThorough ? all : all.slice(turn % all.length).slice(0, 1)
      return Arr.dedupe([...failing.filter((domain) => all.includes(domain)), ...next]).slice(0, maxHosts)
        .flatMap((domain) => (isAny(host) ? addresses : [host]).map((address) => ({ address, port, domain, isSecure })))
    })
  })

  const readReached = Effect.map(
    Effect.orElseSucceed(store.read(reachedPath), Option.none),
    (bytes): ReadonlyArray<string> => new TextDecoder().decode(Option.getOrUndefined(bytes)).match(/\S+/g) ?? []
  )

  return Effect.fnUntraced(function*(options: Options) {
    const visits = listeners().length === 0 ? [] : yield* plan(options)
    if (visits.length === 0) return { problems: [], outcomes: [] } satisfies Result
    const seen = yield* askOthers(visits, options.witnesses)
    const reached = yield* readReached
    const doubtful = visits.filter((_) => seen.get(_) !== null)
    const answered = visits.filter((_) => seen.get(_) === null)
    const isBound = ({ address }: Visit) => listeners().some(({ host }) => host === address)
    const own = yield* requestAll(doubtful.map((_) => isBound(_) ? _ : { ..._, address: "127.0.0.1" }))
    const faults = doubtful.flatMap((visit, at): ReadonlyArray<{ visit: Visit; verdict: Verdict; error: string }> => {
      const here = own[at]
      const there = seen.get(visit)
      if (typeof here === "string") return [{ visit, verdict: "down", error: here }]
      if (isLoopback(visit.address)) return []
      const verdict = typeof there === "string" && reached.includes(placeOf(visit)) ? "blocked" : "unseen"
      return [{ visit, verdict, error: there ?? "no other machine could be asked" }]
    })
    const known = Arr.union(reached, answered.map(placeOf))
    if (known.length > reached.length) {
      // A disk that refuses this write fails its own check.
      yield* Effect.ignore(store.replace(reachedPath, new TextEncoder().encode(`${known.slice(-16).join("\n")}\n`)))
    }
    const failures = faults.filter(({ verdict }) => verdict !== "unseen")
    failing = Arr.dedupe(failures.map(({ visit }) => visit.domain))
    return {
      problems: Array.from(
        Map.groupBy(faults, ({ verdict }) => verdict),
        ([verdict, group]) => describe(verdict, group, store.location(reachedPath))
      ),
      outcomes: Array.from(new Map(visits.map((visit) => [urlOf(visit), visit.port])), ([subject, port]) => ({
        subject,
        port,
        error: failures.find(({ visit }) => urlOf(visit) === subject)?.error ?? null
      }))
    } satisfies Result
  })
})
