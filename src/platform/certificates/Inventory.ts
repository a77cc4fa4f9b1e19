/** Reads and writes the certificate records in the catalog. */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Domains from "../domains/Domains.ts"
import * as CertificateRecord from "./CertificateRecord.ts"
import * as OrderRecord from "./OrderRecord.ts"
import type { Snapshot } from "./Renewal.ts"

/** Another node or an operator changed the order first. Nothing was written; read the order again before retrying. */
export class Superseded extends Schema.TaggedError<Superseded>()("Superseded", {}) {}

/** Record names must be DNS labels, so hosts and URLs are hashed. */
export const recordName = (text: string): Effect.Effect<Manifest.FunctionName, never, Digest.Digest> =>
  Digest.Digest.use((digests) => digests.digestHex(Digest.sha256, new TextEncoder().encode(text))).pipe(
    Effect.map((digest) => Manifest.FunctionName.make(digest.slice(0, 40)))
  )

/** Reads the local catalog. */
export const read = Effect.fnUntraced(
  function*(adminDomain: string | undefined): Effect.fn.Return<Snapshot, never, Catalog> {
    const catalog = yield* Catalog
    const hosts = (yield* Domains.list).map(({ host }) => host)
    const certificates = yield* catalog.values(CertificateRecord.kind)
    const orders = yield* catalog.values(OrderRecord.kind)
    return {
      wanted: new Set(adminDomain === undefined ? hosts : [adminDomain, ...hosts]),
      certificates: new Map(
        certificates.flatMap(([, { certificate, host }]) => certificate ? [[host, certificate]] : [])
      ),
      orders: new Map(orders.map(([, order]) => [order.host, order]))
    }
  }
)

/** Returns a copy of `snapshot` with one host's records refreshed. This is much cheaper than reading every record
 * again. */
export const reread = Effect.fnUntraced(function*(snapshot: Snapshot, host: string) {
  const catalog = yield* Catalog
  const name = yield* recordName(host)
  const replace = <A>(entries: ReadonlyMap<string, A>, value: A | undefined): ReadonlyMap<string, A> => {
    const copy = new Map(entries)
    if (value === undefined) copy.delete(host)
    return value === undefined ? copy : copy.set(host, value)
  }
  const record = Option.getOrUndefined(yield* catalog.value(CertificateRecord.kind, name))
  return {
    wanted: snapshot.wanted,
    certificates: replace(snapshot.certificates, record?.certificate),
    orders: replace(snapshot.orders, Option.getOrUndefined(yield* catalog.value(OrderRecord.kind, name)))
  } satisfies Snapshot
})

/** Waits for the gateways to apply a host's records. Returns the nodes that did not confirm. */
export const follow = (host: string): Effect.Effect<ReadonlyArray<string>, never, Catalog | Digest.Digest> =>
  Effect.flatMap(recordName(host), (name) => Catalog.use((catalog) => catalog.follow(name)))

/** Like `follow`, without failed nodes. */
export const followActive = (host: string): Effect.Effect<ReadonlyArray<string>, never, Catalog | Digest.Digest> =>
  Effect.flatMap(recordName(host), (name) => Catalog.use((catalog) => catalog.followActive(name)))

type Certificate = CertificateRecord.Certificate

export const updateCertificate = Effect.fnUntraced(
  function*(host: string, change: (current: Certificate | undefined) => Certificate | undefined) {
    return yield* (yield* Catalog).update(CertificateRecord.kind, yield* recordName(host), (current) => {
      const certificate = change(current?.certificate)
      return Result.succeed({ host, ...(certificate && { certificate }) })
    })
  }
)

/** Replaces a host's order record. Fails with `Superseded` if the stored record is no longer `seen`. */
export const writeOrder = Effect.fnUntraced(
  function*(host: string, seen: OrderRecord.OrderRecord | undefined, state: OrderRecord.State, now: number) {
    const next = { ...state, host, revision: (seen?.revision ?? 0) + 1, updatedAt: now }
    return yield* (yield* Catalog).update(
      OrderRecord.kind,
      yield* recordName(host),
      (current) => current?.revision === seen?.revision ? Result.succeed(next) : Result.fail(new Superseded())
    )
  }
)
