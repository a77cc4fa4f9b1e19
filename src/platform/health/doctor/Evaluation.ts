/** The master's part of `Watch`: evaluates the nodes' reports with the checks of `shoal doctor`, and hands the failures
 * to the notifier. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Problems from "../../../library/cluster/Problems.ts"
import * as FeatureLevel from "../../../library/cluster/state/FeatureLevel.ts"
import { monotonicTime } from "../../../library/membership/Alarm.ts"
import * as JobView from "../../api/JobView.ts"
import { formatList } from "../../api/NameList.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import * as StoreRules from "../../jobs/store/StoreRules.ts"
import type * as Incidents from "../alerts/Incidents.ts"
import * as Notifier from "../alerts/Notifier.ts"
import * as CallCheck from "./CallCheck.ts"
import * as ClusterCheck from "./ClusterCheck.ts"
import * as Findings from "./Findings.ts"
import { Inbox } from "./Inbox.ts"
import * as JobCheck from "./JobCheck.ts"
import type { Report } from "./ProbeRpc.ts"
import * as ProblemCheck from "./ProblemCheck.ts"
import { type Evaluator, staleMs } from "./Watch.ts"

/** The pause between evaluations while a notification is about to become due. */
const pendingMs = 3000

/** A function's failure is one incident, however many nodes see it. */
const failuresOf = ({ id, problems }: Report): ReadonlyArray<Incidents.Failure> =>
  problems.map(({ check, message, remedy }) => ({
    check,
    remedy,
    text: `${id}: ${message}`,
    source: check === CallCheck.check || check === "functions" ? { _tag: "Function" } : { _tag: "Node", id }
  }))

export const make = Effect.gen(function*() {
  const [{ reports }, catalog, notifier] = [yield* Inbox, yield* Catalog, yield* Notifier.make]
  /** When each running process should have begun to report to this master. */
  let expected = new Map<string, number>()

  const evaluate = Effect.gen(function*() {
    const [roster, now] = [yield* ClusterCheck.roster, yield* monotonicTime]
    const running = new Set<string>(roster.active.map(({ id }) => id))
    for (const [id, { at }] of reports) if (now - at > staleMs || !running.has(id)) reports.delete(id)
    const nodes = Array.from(reports.values(), ({ report }) => report)
    const able = roster.active.filter(({ meta }) => FeatureLevel.supports(meta, FeatureLevel.v4))
    expected = new Map(able.map(({ bootId, id }) => [`${id} ${bootId}`, expected.get(`${id} ${bootId}`) ?? now]))
    const silent = able.filter(({ bootId, id }) =>
      !reports.has(id) && now - (expected.get(`${id} ${bootId}`) ?? now) > staleMs
    )
    yield* silent.length === 0 ? Problems.resolve("no reports") : Problems.report("no reports", {
      check: "watch",
      message: `no health report has arrived from ${formatList(silent.map(({ id }) => id))} lately`,
      remedy: "Check whether these nodes are overloaded, and whether they can reach the other nodes' --rpc ports."
    })
    const queues = JobView.queues(StoreRules.sum(nodes.flatMap((_) => _.queues)), yield* Clock.currentTimeMillis)
    const failed = [
      ...Findings.ofCluster({ ...roster, hasJoined: true }, yield* catalog.redundancy),
      ...yield* ClusterCheck.examine(roster, nodes),
      ...JobCheck.evaluate(queues)
    ].filter(({ isWell }) => !isWell)
    const isPending = yield* notifier.observe({
      failures: [
        ...failed.map(({ check, remedy, text }): Incidents.Failure => ({
          check,
          text,
          remedy: remedy ?? "",
          source: { _tag: "Cluster" }
        })),
        ...nodes.flatMap(failuresOf)
      ],
      unheard: new Set(
        [...roster.machines, ...roster.members.flatMap(({ id, status }) => status === "left" ? [] : id)]
          .filter((id) => !reports.has(id))
      )
    })
    return { failures: ProblemCheck.merge(failed, nodes).length, waitMs: isPending ? pendingMs : Infinity }
  })
  const context = yield* Effect.context<Effect.Services<typeof evaluate>>()
  yield* Effect.addFinalizer(() => Problems.resolve("no reports"))
  return { evaluate: Effect.provideContext(evaluate, context) } satisfies Evaluator
})
