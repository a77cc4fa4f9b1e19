/** Implements the `Upgrades` service and starts the upgrade loops on each node. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import type { Stats } from "../telemetry/stats/CallStats.ts"
import * as Commands from "./Commands.ts"
import * as Coordinator from "./Coordinator.ts"
import type { Infrastructure } from "./Infrastructure.ts"
import { LocalNode } from "./LocalNode.ts"
import * as NodeReconciler from "./NodeReconciler.ts"
import { ReleaseSource } from "./ReleaseSource.ts"
import type { Examiner } from "./UpgradeGate.ts"
import type * as UpgradeRecord from "./UpgradeRecord.ts"
import { UpgradeRefused, Upgrades } from "./Upgrades.ts"
import * as UpgradeStore from "./UpgradeStore.ts"

export interface Settings extends Coordinator.Settings {
  /** The release policy, formatted for display. */
  readonly policy: string
}

const make = Effect.fnUntraced(function*(settings: Settings) {
  const cluster = yield* ClusterManager
  const source = yield* ReleaseSource
  const own = yield* LocalNode
  const store = yield* UpgradeStore.make
  yield* NodeReconciler.start(store)
  yield* Coordinator.start(store)
  yield* Coordinator.startPolling(store, settings)

  const statusOf = Effect.fnUntraced(function*(record: UpgradeRecord.UpgradeRecord) {
    const { failed, found, problem, upgrade } = record
    const { policy } = settings
    const numbers = yield* store.numbersOf(record)
    return { running: own.version, source: source.name, policy, found, problem, failed, upgrade, numbers }
  })

  /** Queries the release source for an `apply` command. Otherwise, the operator would have to wait until two polls had
   * confirmed the release. */
  const wanted = Effect.fnUntraced(function*(command: Commands.Command, { found }: UpgradeRecord.UpgradeRecord) {
    if (command._tag !== "apply") return undefined
    const { version } = command
    if (found !== undefined && (version === undefined || version === found.version)) return undefined
    const answer = yield* Effect.mapError(
      version === undefined ? source.newest(own.version) : source.find(version),
      ({ message }) => new UpgradeRefused({ reason: "no-release", detail: message })
    )
    return Option.getOrUndefined(answer)
  })

  return Upgrades.of({
    status: Effect.flatMap(store.read, statusOf),
    tell: Effect.fn("Upgrades.tell")(function*(command) {
      yield* store.refresh
      const record = yield* store.read
      const found = yield* wanted(command, record)
      const nodes = yield* store.nodes
      const now: Commands.CommandContext = {
        at: yield* Clock.currentTimeMillis,
        numbers: yield* store.numbersOf(record),
        canReturn: record.upgrade === undefined || (yield* store.answers(record.upgrade.release.from)),
        running: own.version,
        plan: settings.plan,
        master: (yield* cluster.view).reign?.id,
        size: nodes.length
      }
      const after = yield* store.update((record) =>
        Commands.applyCommand(found === undefined ? record : { ...record, found }, command, now).pipe(
          Result.mapError((refused) => new UpgradeRefused(refused))
        )
      ).pipe(
        Effect.catchTags({
          NoMaster: ({ message }) => new UpgradeRefused({ reason: "not-written", detail: message }),
          NotDurable: ({ message }) => new UpgradeRefused({ reason: "not-written", detail: message })
        })
      )
      return yield* statusOf(after)
    })
  })
})

export const layer = (
  settings: Settings
): Layer.Layer<
  Upgrades,
  never,
  Catalog | ClusterManager | Examiner | Stats | ReleaseSource | Infrastructure | LocalNode
> => Layer.effect(Upgrades, make(settings))
