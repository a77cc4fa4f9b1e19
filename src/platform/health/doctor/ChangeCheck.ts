/** Records what works on a node before a rolling change, and checks it again once the node has restarted.
 *
 * A restart stops the node's instances, so the functions that were running are started again, as a deploy starts them.
 * None is called. Calls are judged by the traffic that the cluster has anyway. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Lifecycle from "../../../contract/Lifecycle.ts"
import * as Manifest from "../../../contract/Manifest.ts"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../../library/cluster/PeerClient.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import { LocalGateway } from "../../placement/LocalGateway.ts"
import { PlacementRpc } from "../../placement/PlacementRpc.ts"
import { Stats } from "../../telemetry/stats/CallStats.ts"
import * as Baseline from "../../upgrade/Baseline.ts"
import type { Examiner } from "../../upgrade/UpgradeGate.ts"
import * as CallCheck from "./CallCheck.ts"
import { ProbeRpc } from "./ProbeRpc.ts"

const maxFunctions = 16
const maxAsked = 8
/** Gateways report their calls every second. */
const glanceMs = 1500
const watchMs = 8000
const pause = Schedule.spaced("1 second")

type Regressions = ReadonlyArray<Baseline.Regression>

const makeCalls = Effect.map(Stats, ({ of }) => {
  /** Counts the calls during the next `ms`, and since the nodes started. Returns at once if there has been no call. */
  const sample = Effect.fnUntraced(function*(names: ReadonlyArray<string>, ms: number) {
    const before = yield* of(names)
    const after = before.values().some(({ total }) => total > 0) ? yield* Effect.delay(of(names), ms) : before
    const none = { total: 0, errors: 0 }
    return names.map((name) => {
      const all = after.get(name) ?? none
      return { name, all, recent: CallCheck.since(before.get(name) ?? none, all) }
    })
  })
  return {
    findServed: (names: ReadonlyArray<string>) =>
      Effect.map(sample(names, glanceMs), (found) =>
        found.filter(({ all, recent }) => {
          const { errors, total } = recent.total > 0 ? recent : all
          return 10 * errors <= total
        }).map(({ name }) => name)),
    findFailing: Effect.fnUntraced(function*(names: ReadonlyArray<string>): Effect.fn.Return<Regressions> {
      const suspects = (yield* sample(names, glanceMs)).filter(({ recent }) => recent.errors > 0).map(({ name }) =>
        name
      )
      return (yield* sample(suspects, watchMs)).filter(({ recent }) => CallCheck.isFailing(recent))
        .map(({ name, recent }) => ({
          names: [name],
          text: `${recent.errors} of ${recent.total} calls to ${name} fail`
        }))
    })
  }
})

const makeStarts = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const catalog = yield* Catalog
  const gateway = yield* LocalGateway
  const { call } = yield* PeerClient.make(PlacementRpc)
  /** Returns why the live version does not start, or null. Undefined means that it must not or cannot run there. */
  const start = Effect.fnUntraced(function*(id: string, name: string) {
    const view = yield* cluster.view
    const record = yield* catalog.describe(name)
    const manifest = Option.getOrUndefined(
      Option.flatMap(record, (_) => CatalogState.resolve(_, { _tag: "Alias", alias: Manifest.live }))
    )
    const { singleInstance, volumes, web } = manifest?.options ?? {}
    const isElsewhere = volumes === undefined ? singleInstance === true : gateway.index.holderOf(view, name) !== id
    if (manifest === undefined || web === false || isElsewhere || gateway.index.stopped.has(name)) return undefined
    const request = { manifest, instances: 1, isPrewarm: true, holder: view.self }
    const within = Lifecycle.checkMs(manifest.options) + 2000
    return yield* Effect.match(call({ id, within }, (_) => _.PlacementStart(request)), {
      onSuccess: (_) =>
        _._tag === "Started" ? null : _.reason === "capacity" ? undefined : _.message.split("\n")[0] ?? "",
      onFailure: (error) => `the node did not respond (${PeerClient.summarize(error)})`
    })
  })
  /** Lists the functions that run on a node: first those that can run nowhere else, and then the busiest. */
  const listRunning = (id: string) =>
    Effect.map(Effect.retry(call({ id, within: "5 seconds" }, (_) => _.PlacementLoad()), { times: 2 }), (load) => {
      const rank = ({ isActive, name, utilization }: NonNullable<typeof load>["pools"][number]) =>
        4 * Number(gateway.index.volumes.has(name)) + 2 * Number(isActive) + utilization
      return (load?.pools ?? []).filter(({ instances }) => instances > 0).sort((a, b) => rank(b) - rank(a))
        .map(({ name }) => name)
    })
  /** Asks the nodes that have started last, because a rolling change has just given them work. A node that does not
   * respond is left to the other checks. */
  const findStarved = Effect.flatMap(cluster.view, ({ members }) => {
    const youngest = members.filter(({ status }) => status === "alive").sort((a, b) => b.startedAt - a.startedAt)
    return Effect.filter(
      youngest.slice(0, maxAsked).map(({ id }) => id),
      (id) =>
        Effect.match(call({ id, within: "3 seconds" }, (_) => _.PlacementLoad()), {
          onSuccess: (load) => load?.cpuShortage !== undefined,
          onFailure: () => false
        }),
      { concurrency: maxAsked }
    )
  })
  return { start, listRunning, findStarved }
})

export const make = Effect.gen(function*() {
  const { findFailing, findServed } = yield* makeCalls
  const { findStarved, listRunning, start } = yield* makeStarts
  const { call } = yield* PeerClient.make(ProbeRpc)
  const readOutcomes = (id: string) => call({ id, within: "20 seconds" }, (_) => _.ProbeOutcomes())

  const record: Examiner["record"] = Effect.fnUntraced(function*(id, changed = []) {
    const orNothing = <A>(read: Effect.Effect<ReadonlyArray<A>, PeerClient.Unreachable>) =>
      Effect.catch(read, (error) =>
        Effect.as(
          Effect.annotateLogs(Effect.logWarning("could not examine a node before a change"), {
            node: id,
            cause: PeerClient.summarize(error)
          }),
          []
        ))
    const [running, outcomes] = yield* Effect.all([orNothing(listRunning(id)), orNothing(readOutcomes(id))], {
      concurrency: 2
    })
    const woken = yield* Effect.filter(changed, (name) => Effect.map(start(id, name), (error) => error === null))
    const started = Arr.union(woken, running.slice(0, maxFunctions)).slice(0, 64)
    return { started, served: yield* findServed(started), outcomes }
  })

  const verify: Examiner["verify"] = Effect.fnUntraced(function*(id, baseline, accepted) {
    const isWanted = (name: string) => !Baseline.isAccepted(accepted, [name])
    const outcomes = yield* readOutcomes(id).pipe(
      Effect.retry({ schedule: pause, times: 10 }),
      Effect.match({
        onSuccess: (after) => Baseline.compare(baseline.outcomes, after),
        onFailure: (error) => [{ names: [], text: `the checks could not run (${PeerClient.summarize(error)})` }]
      }),
      Effect.map((found) => found.filter(({ names }) => !Baseline.isAccepted(accepted, names))),
      Effect.repeat({ schedule: pause, times: 2, while: (found) => found.length > 0 })
    )
    if (outcomes.length > 0) return outcomes
    const starts = yield* Effect.forEach(baseline.started.filter(isWanted), (name) =>
      Effect.map(
        Effect.repeat(start(id, name), { schedule: pause, times: 1, while: (error) => typeof error === "string" }),
        (error): Regressions =>
          typeof error === "string" ? [{ names: [name], text: `${name} no longer starts: ${error}` }] : []
      ), { concurrency: 4 })
    return starts.flat().length > 0 ? starts.flat() : yield* findFailing(baseline.served.filter(isWanted))
  })

  return { record, verify, findStarved } satisfies Examiner
})
