/** Orders and renews certificates on a node that has ACME settings.
 *
 * The master normally does the work. Other nodes wait briefly and then place any order that is still due. Certificates
 * are therefore ordered even if the master has no ACME settings or uses a different admin domain. The loop sleeps until
 * a record changes, the membership changes, or an order is due. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { Catalog } from "../../catalog/Catalog.ts"
import { CatalogNode } from "../../catalog/CatalogNode.ts"
import * as FeatureCheck from "../../catalog/FeatureCheck.ts"
import { ClusterManager } from "../../cluster/ClusterManager.ts"
import * as FeatureLevel from "../../cluster/state/FeatureLevel.ts"
import * as DomainRecord from "../../domains/DomainRecord.ts"
import * as Member from "../../swim/Member.ts"
import * as CertificateRecord from "../CertificateRecord.ts"
import * as Inventory from "../Inventory.ts"
import * as OrderRecord from "../OrderRecord.ts"
import * as Renewal from "../Renewal.ts"
import * as AcmeAccount from "./AcmeAccount.ts"
import type * as AcmeClient from "./AcmeClient.ts"
import * as Issuer from "./Issuer.ts"

export interface Options extends AcmeClient.Settings {
  readonly adminDomain: string | undefined
}

const concurrency = 4
const maxQueued = 64
const headStart = "5 seconds"
const retryDelay = "2 seconds"
/** How long to wait for the node to join the cluster before placing orders. Until it has contacted its seeds, the node
 * may be missing certificates that the cluster already has. */
const joinTimeoutMs = 60_000
/** After a `Retry-After` response, other orders are also delayed, for at most this long, because the rate limit may
 * apply to the whole account. */
const maxCooldownMs = 60_000
/** Caps each sleep, because timers do not follow changes to the system clock. */
const maxSleepMs = 3_600_000
const minPassIntervalMs = 100

const watchedKinds = [DomainRecord.kind, CertificateRecord.kind, OrderRecord.kind]

const viewpoint = Effect.fnUntraced(function*(directory: string) {
  const { members, role, self } = yield* (yield* ClusterManager).view
  const peers = members.filter(({ id, status }) => id !== self && Member.isActive(status)).map(({ id }): string => id)
  return { self, directory, isMaster: role === "master", peers: new Set(peers) }
})

/** Deletes abandoned orders and unused ACME certificates. A certificate is kept until it expires, in case its domain is
 * added again. */
const prune = Effect.fnUntraced(function*({ certificates, orders, wanted }: Renewal.Snapshot, now: number) {
  for (const [host, order] of orders) {
    if (!OrderRecord.isOver(order) && Renewal.isAbandoned(order, now)) yield* Inventory.writeOrder(host, order, {})
  }
  for (const [host, { chain, directory, expiresAt }] of certificates) {
    if (directory === undefined || wanted.has(host) || expiresAt > now) continue
    yield* Inventory.updateCertificate(host, (current) => current?.chain === chain ? undefined : current)
  }
})

/** Runs until interrupted. */
export const run = Effect.fnUntraced(function*(options: Options) {
  const { adminDomain, directory } = options
  const [catalog, cluster, { ledger }] = [yield* Catalog, yield* ClusterManager, yield* CatalogNode]
  const scope = yield* Effect.scope
  const startedAt = yield* Clock.currentTimeMillis
  const account = AcmeAccount.make(options)
  const workers = Semaphore.makeUnsafe(concurrency)
  const changed = Latch.makeUnsafe(false)
  const queued = new Set<string>()
  let latest = yield* Inventory.read(adminDomain)

  const onRecord = (name: string): void => {
    if (watchedKinds.some((kind) => ledger.state.values.has(`${kind.name}/${name}`))) changed.openUnsafe()
  }
  yield* Effect.acquireRelease(Effect.sync(() => ledger.feed.onChanged(onRecord)), Effect.sync)
  yield* Effect.forkScoped(Stream.runForEach(cluster.views, () => changed.open))

  /** Orders a certificate if the master's records show that it is still due. Another node may have just finished the
   * order. */
  const work = Effect.fnUntraced(function*(host: string) {
    yield* FeatureCheck.ensure(FeatureLevel.v1, "ordering a certificate")
    const { hasJoined } = yield* catalog.backup.catchUp
    const [snapshot, view] = [yield* Inventory.reread(latest, host), yield* viewpoint(directory)]
    const now = yield* Clock.currentTimeMillis
    if (!hasJoined && now < startedAt + joinTimeoutMs) return yield* Effect.sleep(retryDelay)
    if (Renewal.dueAt(snapshot, host, view) > now) return
    const problem = yield* Issuer.attempt({
      account,
      directory,
      self: view.self,
      host,
      seen: snapshot.orders.get(host)
    })
    yield* Effect.sleep(Math.min(problem?.retryAfterMs ?? 0, maxCooldownMs))
  })

  const enqueue = (host: string, isMaster: boolean) =>
    Effect.sleep(isMaster ? 0 : headStart).pipe(
      Effect.andThen(workers.withPermits(1)(work(host))),
      Effect.catch((error) =>
        Effect.logDebug("a certificate order was postponed").pipe(
          Effect.annotateLogs({ host, cause: error.message || error._tag }),
          Effect.andThen(Effect.sleep(retryDelay))
        )
      ),
      Effect.ensuring(Effect.andThen(Effect.sync(() => queued.delete(host)), changed.open)),
      Effect.forkIn(scope)
    )

  while (true) {
    yield* changed.close
    const now = yield* Clock.currentTimeMillis
    const view = yield* viewpoint(directory)
    latest = yield* Inventory.read(adminDomain)
    let wakeAt = now + maxSleepMs
    for (const host of latest.wanted) {
      const dueAt = Renewal.dueAt(latest, host, view)
      if (dueAt > now) wakeAt = Math.min(wakeAt, dueAt)
      else if (!queued.has(host) && queued.size < maxQueued) {
        queued.add(host)
        yield* enqueue(host, view.isMaster)
      }
    }
    if (view.isMaster) yield* Effect.ignore(prune(latest, now))
    // Each pass reads every record, so passes are spaced out as the number of hosts grows.
    yield* Effect.sleep(minPassIntervalMs + latest.wanted.size / 2)
    yield* Effect.timeoutOption(changed.await, Math.max(0, wakeAt - (yield* Clock.currentTimeMillis)))
  }
}, Effect.scoped)
