/** Streams the catalog to gateways: a batched snapshot first, then each change.
 *
 * Changes are coalesced per function, so a slow reader receives only the latest state. Readers acknowledge each
 * batch, which lets writers wait for a change to take effect. Invariants: M5 (each function is queued at most once
 * per reader). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type * as Link from "../../contract/protocol/Link.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as CatalogState from "./CatalogState.ts"
import * as FeatureGate from "./FeatureGate.ts"

export const batchSize = 256

/** A caller waiting for a reader to acknowledge a function's latest change. */
interface Waiter {
  readonly name: string
  /** The batch that contains the change, once it has been sent. */
  batch: number | undefined
  readonly done: Deferred.Deferred<void>
}

interface Reader {
  /** The names of the functions in the initial snapshot that have not been sent yet. */
  readonly first: Iterator<string>
  isWhole: boolean
  /** The names of functions and values that have changed since they were last sent. */
  readonly changed: Set<string>
  /** The encoded form of each value that the reader holds, by record ID. */
  readonly values: Map<string, string>
  readonly news: Latch.Latch
  /** The number of the last batch sent. `isTaken` is set when the reader acknowledges it. */
  sent: number
  isTaken: boolean
  readonly waiting: Set<Waiter>
}

/** Returns the traffic split of a function's active rollout. */
export const splitOf = (state: CatalogState.CatalogState, name: string): Link.Split | undefined => {
  for (const kind of state.kinds.values()) {
    const text = state.values.get(`${kind.name}/${name}`)?.value?.text
    const split = text === undefined ? undefined : kind.splitOf(text)
    if (split !== undefined) return split
  }
  return undefined
}

const canariesOf = (state: CatalogState.CatalogState): Link.Canaries | undefined => {
  for (const { canaries, name } of state.kinds.values()) {
    const text = canaries && state.values.get(`${name}/${canaries.name}`)?.value?.text
    const found = text === undefined ? undefined : canaries?.of(text)
    if (found !== undefined) return found
  }
  return undefined
}

const gatewayValueNames = ({ kinds, values }: CatalogState.CatalogState): ReadonlyArray<string> =>
  [...values.values()].filter(({ kind = "" }) => kinds.get(kind)?.toGateway !== undefined).map(({ name }) => name)

/** Returns the values named `name` that have changed since they were last sent to the reader, and marks them as
 * sent. */
const takeValues = (state: CatalogState.CatalogState, reader: Reader, name: string): ReadonlyArray<Link.Value> => {
  const values: Array<Link.Value> = []
  for (const { name: kind, toGateway } of state.kinds.values()) {
    if (toGateway === undefined) continue
    const id = `${kind}/${name}`
    const text = state.values.get(id)?.value?.text
    if (text === reader.values.get(id)) continue
    const value = text === undefined ? undefined : toGateway(text)
    if (text !== undefined && value !== undefined) reader.values.set(id, text)
    else if (!reader.values.delete(id)) continue
    values.push({ kind, name, value })
  }
  return values
}

const toListed = (record: CatalogState.FunctionRecord, split: Link.Split | undefined): Link.Function => ({
  ...(split === undefined ? {} : { split }),
  name: record.name,
  aliases: CatalogState.targets(record),
  manifests: record.versions.map((entry) => entry.manifest)
})

export class CatalogFeed {
  private readonly state: CatalogState.CatalogState
  private readonly readers = new Set<Reader>()
  private readonly listeners = new Set<(name: string) => void>()
  private isComplete = false
  private delayedBy: string | undefined
  private rejection: string | undefined
  private batches = 0

  constructor(state: CatalogState.CatalogState) {
    this.state = state
  }

  /** Marks the initial sync as finished, so that readers can treat their function list as complete. */
  complete(): void {
    this.isComplete = true
    for (const reader of this.readers) reader.news.openUnsafe()
  }

  /** Tells readers why the node is not ready yet. Has no effect after `complete`. */
  delay(reason: string): void {
    if (this.isComplete) return
    this.delayedBy = reason
    for (const reader of this.readers) reader.news.openUnsafe()
  }

  /** Tells readers why the cluster rejects this node, or that it no longer does. */
  reject(reason: string | undefined): void {
    this.rejection = reason
    for (const reader of this.readers) reader.news.openUnsafe()
  }

  /** Calls `listener` with the name of each function or value that changes, until the scope closes. */
  subscribe(listener: (name: string) => void): Effect.Effect<void, never, Scope.Scope> {
    return Effect.acquireRelease(
      Effect.sync(() => void this.listeners.add(listener)),
      () => Effect.sync(() => this.listeners.delete(listener))
    )
  }

  /** Returns a closed latch that opens whenever a value of one of the kinds may have changed. */
  watch(...kinds: ReadonlyArray<string>): Effect.Effect<Latch.Latch, never, Scope.Scope> {
    return Effect.tap(Latch.make(), (changed) =>
      this.subscribe((name) => {
        if (kinds.some((kind) => this.state.values.has(`${kind}/${name}`))) changed.openUnsafe()
      }))
  }

  /** Queues a changed function for every reader. */
  touch(name: string): void {
    for (const listener of this.listeners) listener(name)
    for (const reader of this.readers) {
      reader.changed.add(name)
      reader.news.openUnsafe()
    }
  }

  acknowledge(batch: number): void {
    for (const reader of this.readers) {
      if (reader.sent === batch) reader.isTaken = true
      for (const waiting of reader.waiting) if (waiting.batch === batch) finish(reader, waiting)
    }
  }

  /** Waits until all current readers have acknowledged the function's current state. */
  awaitApplied(name: string): Effect.Effect<void> {
    return Effect.suspend(() => {
      const all = Array.from(this.readers, (reader): Effect.Effect<void> => {
        const isSent = !reader.changed.has(name)
        if (isSent && reader.isTaken) return Effect.void
        const waiting = { name, batch: isSent ? reader.sent : undefined, done: Deferred.makeUnsafe<void>() }
        reader.waiting.add(waiting)
        return Effect.ensuring(Deferred.await(waiting.done), Effect.sync(() => reader.waiting.delete(waiting)))
      })
      return Effect.all(all, { concurrency: "unbounded", discard: true })
    })
  }

  readonly changes: Stream.Stream<Link.Functions> = Stream.unwrap(Effect.gen({ self: this }, function*() {
    const reader: Reader = {
      first: CatalogState.names(this.state),
      isWhole: false,
      changed: new Set(gatewayValueNames(this.state)),
      values: new Map(),
      news: Latch.makeUnsafe(true),
      sent: 0,
      isTaken: true,
      waiting: new Set()
    }
    yield* Effect.acquireRelease(
      Effect.sync(() => this.readers.add(reader)),
      () =>
        Effect.sync(() => {
          this.readers.delete(reader)
          for (const waiting of reader.waiting) finish(reader, waiting)
        })
    )
    const next = Effect.andThen(reader.news.await, Effect.sync(() => this.nextBatch(reader)))
    return Stream.fromEffectRepeat(Effect.andThen(Effect.yieldNow, next))
  }))

  private nextBatch(reader: Reader): Link.Functions {
    const { changed, first, news } = reader
    const functions: Array<Link.Function> = []
    const removed: Array<string> = []
    const values: Array<Link.Value> = []
    const append = (name: string) => {
      changed.delete(name)
      values.push(...takeValues(this.state, reader, name))
      const record = CatalogState.get(this.state, name)
      if (record !== undefined && CatalogState.isVisible(record)) {
        functions.push(toListed(record, splitOf(this.state, name)))
      } else removed.push(name)
    }
    for (let n = 0; n < batchSize && !reader.isWhole; n++) {
      const { done, value } = first.next()
      if (done === true) reader.isWhole = true
      else append(value)
    }
    if (reader.isWhole) {
      for (const name of changed) {
        if (functions.length + removed.length >= batchSize) break
        append(name)
      }
      if (changed.size === 0) news.closeUnsafe()
    }
    const batch = ++this.batches
    reader.sent = batch
    reader.isTaken = false
    for (const waiting of reader.waiting) if (!changed.has(waiting.name)) waiting.batch ??= batch
    const whole = this.isComplete && reader.isWhole && changed.size === 0
    const canaries = canariesOf(this.state)
    const isMixed = !FeatureGate.isOpen({ view: { members: [] }, state: this.state }, FeatureLevel.v10)
    const delay = this.isComplete || this.delayedBy === undefined ? {} : { delayedBy: this.delayedBy }
    return {
      functions,
      removed,
      whole,
      piece: batch,
      ...delay,
      ...(this.rejection !== undefined && { rejection: this.rejection }),
      ...(isMixed && { isMixed }),
      ...(canaries && { canaries }),
      ...(values.length > 0 && { values })
    }
  }
}

const finish = (reader: Reader, waiting: Waiter): void => {
  reader.waiting.delete(waiting)
  Deferred.doneUnsafe(waiting.done, Exit.void)
}
