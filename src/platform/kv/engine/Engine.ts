/** The interface that the embedded holders and PostgreSQL both implement. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import * as BufferGarbage from "../../../os/v8/BufferGarbage.ts"
import type { Handlers } from "../KvRpc.ts"
import type { Blob, Item, Result, ScanPage, Usage } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"

export type Calls<E> = Pick<Handlers<E>, "KvRead" | "KvReadConsistently" | "KvWrite" | "KvUpload" | "KvDownload">
export type Request<A> = <E>(calls: Calls<E>) => Effect.Effect<A, E>

/** The gate refused the request, which changed nothing. */
export const closed = { _tag: "Closed" } as const
export type Refusal = KvLink.Failure | typeof closed

export interface Timing {
  readonly kind: "read" | "write"
  /** When the caller began to wait, on the monotonic clock. */
  readonly since: number
}

export interface Snapshot {
  readonly page: (after: string) => Effect.Effect<ScanPage, KvLink.Failure>
  readonly part: (blob: string, index: number) => Effect.Effect<Uint8Array | null, KvLink.Failure>
}

export interface Reading {
  readonly results: ReadonlyArray<Result>
  /** The store's time of the read. */
  readonly now: number
  /** Some of the other paths that have changed since they were read. */
  readonly changed: ReadonlyArray<string>
  /** Whether the subscription has started over, and has only the keys of this read. */
  readonly isNew: boolean
}

/** The keys that a node watches. Use one operation at a time. */
export interface Subscription {
  /** Adds keys and reads them, and removes paths. It sees every acknowledged write, and none that could be undone. */
  readonly read: (reads: ReadonlyArray<KvLink.Get>, forgotten: ReadonlyArray<string>) => Effect.Effect<Reading, Refusal>
  /** Waits for a while, and returns some of the paths that have changed since they were read. It can be interrupted. */
  readonly changes: Effect.Effect<ReadonlyArray<string>, Refusal>
}

export interface Engine {
  /** How many of a client's submissions may reuse the row of one receipt. */
  readonly sessionLength: number
  /** Whether it honors the `after` field of a submission, and is far enough away for that to save time. */
  readonly isPipelined: () => boolean
  /** Retries a request for up to `deadlineMs`. */
  readonly send: <A>(timing: Timing, request: (term: string) => Request<A>) => Effect.Effect<A, Refusal>
  readonly subscribe: (pass: string) => Subscription
  readonly usage: (pass: string) => Effect.Effect<ReadonlyArray<Usage>, Refusal>
  readonly snapshot: (pass: string, namespace: string) => Effect.Effect<Snapshot, Refusal, Scope.Scope>
  /** Fails if the other side of a partition could be changing the gate too. */
  readonly requireMajority: Effect.Effect<void, KvLink.Failure>
}

/** Chooses the engine and the pass for a request. */
export type Route = <A, R>(
  kind: Timing["kind"],
  use: (engine: Engine, pass: string) => Effect.Effect<A, Refusal, R>
) => Effect.Effect<A, KvLink.Failure, R>

export interface Entry extends KvLink.Attributes {
  readonly key: string
  readonly value: Uint8Array
}

export const deadlineMs = 15_000

/** The approximate garbage of a scanned row, apart from its value. */
const rowBytes = 512

const preamble = "the key-value store is unavailable: "

export const unavailable = (cause: string): KvLink.Failure => KvLink.failure("unavailable", preamble + cause)

export const causeOf = ({ message }: { readonly message: string }): string => message.replace(preamble, "")

/** Returns undefined if a part is missing. */
export const download = Effect.fnUntraced(function*(part: Snapshot["part"], { id, size }: Blob) {
  const value = new Uint8Array(size)
  for (const index of Paths.partsOf(size)) {
    const data = yield* part(id, index)
    if (data === null) return undefined
    value.set(data, index * Paths.partBytes)
  }
  return value
})

const toEntry = Effect.fnUntraced(function*({ part }: Snapshot, { blob, ...entry }: Item) {
  const counted: Snapshot["part"] = (id, index) => {
    BufferGarbage.addLean(Paths.partBytes)
    return part(id, index)
  }
  BufferGarbage.addLean(rowBytes + entry.value.length)
  const value = blob === undefined ? entry.value : yield* download(counted, blob)
  return value === undefined ? yield* Effect.fail(unavailable("a large value is missing")) : { ...entry, value }
})

/** Reads a namespace as it was at one moment, in key order. */
export const scan = (route: Route, namespace: string): Stream.Stream<Entry, KvLink.Failure> =>
  Stream.unwrap(
    Effect.map(route("read", (engine, pass) => engine.snapshot(pass, namespace)), (snapshot) =>
      Stream.paginate(
        "",
        Effect.fnUntraced(function*(after: string) {
          const { items, next } = yield* snapshot.page(after)
          return [
            yield* Effect.forEach(items, (item) => toEntry(snapshot, item)),
            Option.fromUndefinedOr(next)
          ] as const
        })
      ))
  )
