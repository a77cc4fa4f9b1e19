/** A simulated cluster with real catalogs and upgrade loops, and a fake driver, source and traffic. Node `a` is
 * replaced by `A`. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as References from "effect/References"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import type * as RolloutState from "../../../src/platform/rollout/RolloutState.ts"
import { Stats } from "../../../src/platform/telemetry/stats/CallStats.ts"
import type * as Commands from "../../../src/platform/upgrade/Commands.ts"
import { Infrastructure, InfrastructureError, type Launch } from "../../../src/platform/upgrade/Infrastructure.ts"
import { type Announcement, LocalNode } from "../../../src/platform/upgrade/LocalNode.ts"
import * as Release from "../../../src/platform/upgrade/Release.ts"
import { ReleaseSource, type SourceError } from "../../../src/platform/upgrade/ReleaseSource.ts"
import * as UpgradeNode from "../../../src/platform/upgrade/UpgradeNode.ts"
import * as UpgradeRecord from "../../../src/platform/upgrade/UpgradeRecord.ts"
import { type Status, type UpgradeRefused, Upgrades } from "../../../src/platform/upgrade/Upgrades.ts"
import { CatalogCluster } from "../catalog/CatalogCluster.ts"
import * as IdleExaminer from "./IdleExaminer.ts"

export const releaseOf = (version: string): Release.Release => ({
  version,
  digest: `sha256:${version.replaceAll(/\D/g, "").padStart(64, "a")}`,
  location: `releases/shoal-${version}.tgz`
})

interface Begun {
  readonly launch: Launch
  isStarted: boolean
  ended: string | undefined
}

export class ReleaseCluster {
  readonly cluster: CatalogCluster
  /** The reasons why nodes refuse versions, keyed by `NODE VERSION`. */
  readonly services = new Map<string, Upgrades["Service"]>()
  readonly versions = new Map<string, string>()
  /** The nodes that are serving on their client address. */
  readonly serving = new Set<string>()
  readonly launches = new Map<string, Begun>()
  readonly announced: Array<Announcement> = []
  /** The upgrade steps that were logged. */
  readonly logged: Array<unknown> = []
  readonly metrics: Metric.MetricRegistry = new Map()
  /** The nodes that have exited, in order. */
  readonly gone: Array<string> = []
  /** The minimum number of nodes serving at any time. */
  leastServing = Infinity
  /** The release that the source lists. */
  offered: Release.Release | undefined
  /** Lists the release on every other poll, like a stale cache. */
  isFlickering = false
  private asked = 0
  /** Prevents functions from starting on launched nodes. */
  isUnable = false
  /** Makes launches fail with this reason. */
  broken: string | undefined
  sourceError: SourceError | undefined
  /** The new release's error rate. */
  errors = 0
  callsEveryMs = 50
  epoch = 1
  private readonly since = new Map<string, number>()
  private readonly settings: UpgradeNode.Settings

  constructor(
    ids: ReadonlyArray<string>,
    plan: Partial<RolloutState.Plan> = {},
    options: { readonly announce?: boolean; readonly isInPlace?: boolean } = {}
  ) {
    const { announce = false } = options
    this.isInPlace = options.isInPlace ?? false
    this.settings = {
      policy: "minor",
      announce,
      plan: { shares: [1000, 5000], holdMs: 2000, calls: 10, byHand: false, deadlineMs: 600_000, ...plan }
    }
    this.cluster = new CatalogCluster({ seed: 1, ids, kinds: [UpgradeRecord.kind] })
    for (const id of ids) {
      this.versions.set(id, "1.2.0")
      this.serving.add(id)
      this.cluster.metas.set(id, { release: "1.2.0", eligible: true })
    }
    this.cluster.tellMembers()
    this.cluster.world.runFor(100)
    this.cluster.reign(1, ids[0] ?? "")
    this.cluster.world.runFor(500)
    for (const id of ids) this.drive(id, undefined)
    this.cluster.world.runFor(100)
  }
  readonly isInPlace: boolean

  successor(id: string): string {
    if (this.isInPlace) return id
    return id === id.toLowerCase() ? id.toUpperCase() : id.toLowerCase()
  }

  /** Kills a node. The others notice after `unnoticedMs`. */
  end(id: string, unnoticedMs = 0): void {
    if (!this.cluster.nodes.has(id)) return
    for (const begun of this.launches.values()) {
      if (begun.launch.name === id && begun.isStarted) begun.ended ??= "it was ended"
    }
    this.serving.delete(id)
    this.gone.push(id)
    this.leastServing = Math.min(this.leastServing, this.serving.size)
    this.services.delete(id)
    this.cluster.kill(id)
    if (unnoticedMs === 0) this.settle()
    else this.cluster.world.after(unnoticedMs, () => this.settle())
  }

  /** Updates every member list and makes the oldest eligible node master. */
  private settle(): void {
    if (this.cluster.nodes.size === 0) return
    this.cluster.tellMembers()
    const view = this.cluster.viewOf([...this.cluster.nodes.keys()][0] ?? "")
    if (view.reign !== undefined && this.cluster.nodes.get(view.reign.id)?.bootId === view.reign.bootId) {
      this.epoch = Math.max(this.epoch, view.reign.epoch)
      return
    }
    this.epoch = Math.max(this.epoch, view.reign?.epoch ?? 0) + 1
    const next = [...this.cluster.nodes.keys()].find((id) => this.cluster.metas.get(id)?.eligible)
    if (next !== undefined) this.cluster.reign(this.epoch, next)
  }

  private begin({ id, installed, name }: Launch): void {
    const { version } = installed.release
    const begun = this.launches.get(id)
    if (begun === undefined || begun.ended !== undefined) return
    begun.isStarted = true
    this.versions.set(name, version)
    this.cluster.metas.set(name, { release: version, eligible: false })
    this.cluster.start(name, undefined, true)
    this.cluster.tellMembers()
    const view = this.cluster.viewOf([...this.cluster.nodes.keys()][0] ?? "")
    if (view.reign !== undefined) this.cluster.reign(view.reign.epoch, view.reign.id)
    if (this.isInPlace) this.serving.add(name)
    this.drive(name, id)
  }

  private readonly logger = Logger.make(({ fiber }) => {
    const { step } = fiber.getRef(References.CurrentLogAnnotations)
    if (step !== undefined) this.logged.push(step)
  })

  private readonly stats = Stats.of({
    of: (names) =>
      Effect.sync(() =>
        new Map(names.map((stage) => {
          const { now } = this.cluster.world
          if (!this.since.has(stage)) this.since.set(stage, now)
          const total = Math.floor((now - (this.since.get(stage) ?? 0)) / this.callsEveryMs)
          const errors = stage.endsWith("/next") ? Math.round(total * this.errors) : 0
          return [stage, { total, errors, p50Ms: 1, p99Ms: 1 }]
        }))
      )
  })

  private readonly source = ReleaseSource.of({
    name: "releases",
    pauseMs: () => 1000,
    newest: (running) =>
      Effect.suspend(() =>
        this.isFlickering && this.asked++ % 2 === 0
          ? Effect.succeedNone
          : this.sourceError === undefined
          ? Effect.succeed(Option.filter(Option.fromUndefinedOr(this.offered), ({ version }) => version > running))
          : Effect.fail(this.sourceError)
      ),
    find: (version) =>
      Effect.sync(() => Option.filter(Option.fromUndefinedOr(this.offered), (one) => one.version === version)),
    install: (release) => Effect.succeed({ release, entry: "shoal.js" }),
    keep: () => Effect.void
  })

  private infrastructure(): Infrastructure["Service"] {
    return Infrastructure.of({
      name: "memory",
      by: "node",
      successor: (name) => this.successor(name),
      launch: (launch) =>
        Effect.suspend(() => {
          if (this.launches.has(launch.id)) return Effect.void
          const isBroken = this.broken !== undefined && launch.installed.release.version !== "1.2.0"
          if (this.broken === "slow") return Effect.never
          if (this.broken === "refused") {
            return Effect.fail(new InfrastructureError({ reason: "refused", message: "no room" }))
          }
          this.launches.set(launch.id, { launch, isStarted: false, ended: isBroken ? this.broken : undefined })
          if (!isBroken && !this.isInPlace) this.cluster.world.after(300, () => this.begin(launch))
          return Effect.void
        }),
      list: Effect.sync(() =>
        [...this.launches.values()].map(({ ended, launch }) => ({
          id: launch.id,
          state: ended === undefined ? "running" as const : "ended" as const,
          detail: ended
        }))
      ),
      end: (id) =>
        Effect.sync(() => {
          const begun = this.launches.get(id)
          if (begun !== undefined && begun.ended === undefined) {
            this.cluster.world.after(0, () => this.end(begun.launch.name))
          }
        })
    })
  }

  private ownOf(id: string, launch: string | undefined): LocalNode["Service"] {
    const version = this.versions.get(id) ?? ""
    return LocalNode.of({
      name: id,
      version,
      installed: { release: Release.installed("1.2.0"), entry: "shoal.js" },
      launch,
      isReady: Effect.sync(() => !this.isUnable),
      setEligible: (eligible) =>
        Effect.sync(() =>
          void this.cluster.world.after(0, () => {
            this.cluster.metas.set(id, { release: version, eligible })
            this.settle()
          })
        ),
      announce: (step) => Effect.sync(() => void this.announced.push(step)),
      takeAddress: Effect.sync(() => void this.serving.add(id)),
      leave: Effect.andThen(
        Effect.sync(() => {
          this.cluster.world.after(200, () => {
            this.end(id)
            const next = [...this.launches.values()].find(({ ended, isStarted, launch }) =>
              launch.name === id && ended === undefined && !isStarted && launch.installed.release.version !== version
            )
            if (this.isInPlace && next !== undefined) this.cluster.world.after(300, () => this.begin(next.launch))
          })
        }),
        Effect.never
      )
    })
  }

  private drive(id: string, launch: string | undefined): void {
    const { cluster } = this
    const node = cluster.node(id)
    cluster.fork(
      Effect.scoped(Effect.gen({ self: this }, function*() {
        while (node.catalog === undefined) yield* Effect.sleep(1)
        const layer = UpgradeNode.layer(this.settings).pipe(Layer.provide([
          IdleExaminer.layer,
          Layer.succeed(Stats, this.stats),
          Layer.succeed(Catalog, node.catalog),
          Layer.succeed(ClusterManager, cluster.manager(id)),
          Layer.succeed(ReleaseSource, this.source),
          Layer.succeed(Infrastructure, this.infrastructure()),
          Layer.succeed(LocalNode, this.ownOf(id, launch))
        ]))
        this.services.set(id, Context.get(yield* Layer.build(layer), Upgrades))
        while (cluster.nodes.get(id) === node) yield* Effect.sleep(1)
      })).pipe(Effect.provide(Logger.layer([this.logger])), Effect.provideService(Metric.MetricRegistry, this.metrics))
    )
  }

  runFor(ms: number): void {
    this.cluster.world.runFor(ms)
  }

  /** Sends an operator command to a node. */
  tell(id: string, command: Commands.Command): Status {
    return this.cluster.get(this.service(id).tell(command))
  }

  refused(id: string, command: Commands.Command): UpgradeRefused {
    return this.cluster.error(this.service(id).tell(command))
  }

  status(id: string): Status {
    return this.cluster.get(this.service(id).status)
  }

  private service(id: string): Upgrades["Service"] {
    const service = this.services.get(id)
    if (service === undefined) throw new Error(`${id} has no releases`)
    return service
  }

  /** The upgrade record on the first node. */
  get record(): UpgradeRecord.UpgradeRecord {
    const [id = ""] = this.cluster.nodes.keys()
    return Option.getOrElse(
      this.cluster.get(this.cluster.catalog(id).value(UpgradeRecord.kind, UpgradeRecord.name)),
      () => UpgradeRecord.empty
    )
  }

  get steps(): ReadonlyArray<string> {
    return (this.record.upgrade?.steps ?? []).map(({ at, text }) => `${Math.round(at)} ${text}`)
  }

  get alive(): ReadonlyArray<string> {
    return [...this.cluster.nodes.keys()].map((id) => `${id} ${this.versions.get(id)}`).sort()
  }
}
