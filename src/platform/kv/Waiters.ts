/** Answers this node's `Await` requests, through one subscription to the engine. A request is answered only by a read
 * that began after it arrived, so a caller that sends one at a time never goes back.
 *
 * Invariants: M5 (the gateway bounds the requests, and nothing runs or is kept without any). */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as KvLink from "../../contract/protocol/KvLink.ts"
import type { Engine, Reading, Route, Subscription } from "./engine/Engine.ts"
import type * as S from "./KvSchemas.ts"
import * as Paths from "./Paths.ts"

export const watches = Metric.gauge("shoal_kv_watches", {
  description: "Requests through this node that wait for a key to change. An instance has one for each watched key"
})

interface Waiter {
  readonly version: KvLink.Await["version"]
  readonly done: (result: KvLink.Changed) => void
}

interface Key {
  readonly path: string
  readonly get: KvLink.Get
  readonly waiters: Set<Waiter>
  /** On the monotonic clock. */
  expiresAt: number
}

const maxReads = 64
const maxForgotten = 1000
/** Slows a node that can reach the engine only through a relay, and must therefore poll. */
const retryMs = 250

export const tooLarge = KvLink.failure(
  "too-large",
  `a watched value is limited to ${Paths.maxInlineBytes} bytes: watch a small key that changes with it`
)

const toChanged = (result: S.Result | undefined): KvLink.Changed => {
  if (result?._tag === "Found") return result.blob === undefined ? result : tooLarge
  return result?._tag === "Missing" ? result : KvLink.failure("unavailable", "the store sent an unexpected response")
}

export class Waiters {
  readonly #route: Route
  readonly #now: () => number
  readonly #keys = new Map<string, Key>()
  /** The keys that must be read. */
  readonly #stale = new Set<Key>()
  /** The paths that the subscription may still have, although they have no waiters. */
  readonly #forgotten = new Set<string>()
  readonly #wake = Latch.makeUnsafe()
  #current: { readonly engine: Engine; readonly pass: string; readonly subscription: Subscription } | undefined
  /** No key expires earlier. */
  #nextExpiry = Infinity
  #count = 0

  constructor(route: Route, now: () => number) {
    this.#route = route
    this.#now = now
  }

  /** Calls `done` once, unless the returned function cancels the request first. */
  add({ key: name, namespace, version }: KvLink.Await, done: Waiter["done"]): () => void {
    const path = Paths.of(namespace, name)
    const key = this.#keys.get(path) ??
      { path, get: { _tag: "Get", namespace, key: name }, waiters: new Set(), expiresAt: Infinity }
    const waiter = { version, done }
    key.waiters.add(waiter)
    this.#count++
    this.#keys.set(path, key)
    this.#forgotten.delete(path)
    this.#stale.add(key)
    this.#wake.openUnsafe()
    return () => void this.#remove(key, waiter)
  }

  #remove(key: Key, waiter: Waiter): boolean {
    if (!key.waiters.delete(waiter)) return false
    this.#count--
    if (key.waiters.size > 0) return true

    this.#keys.delete(key.path)
    this.#stale.delete(key)
    this.#forgotten.add(key.path)
    if (this.#count === 0) this.#wake.openUnsafe()
    return true
  }

  #noteChanges(paths: ReadonlyArray<string>): void {
    for (const path of paths) {
      const key = this.#keys.get(path)
      if (key === undefined) this.#forgotten.add(path)
      else this.#stale.add(key)
    }
  }

  /** A sweep would report an expiry only later. */
  #noteExpiries(): void {
    const now = this.#now()
    if (now < this.#nextExpiry) return

    this.#nextExpiry = Infinity
    for (const key of this.#keys.values()) {
      if (key.expiresAt <= now) this.#stale.add(key)
      else this.#nextExpiry = Math.min(this.#nextExpiry, key.expiresAt)
    }
  }

  #subscribe(engine: Engine, pass: string): Subscription {
    if (this.#current?.engine !== engine || this.#current.pass !== pass) {
      this.#current = { engine, pass, subscription: engine.subscribe(pass) }
    }
    return this.#current.subscription
  }

  #answer(batch: ReadonlyMap<Key, ReadonlyArray<Waiter>>, { changed, isNew, now, results }: Reading): void {
    if (isNew) { for (const key of this.#keys.values()) if (!batch.has(key)) this.#stale.add(key) }
    this.#noteChanges(changed)

    for (const [index, [key, waiters]] of [...batch].entries()) {
      const result = toChanged(results[index])
      const found = result._tag === "Found" ? result : undefined
      key.expiresAt = this.#now() + (found?.expiresAt ?? Infinity) - now
      this.#nextExpiry = Math.min(this.#nextExpiry, key.expiresAt)
      for (const waiter of waiters) {
        const isNews = result._tag === "Failure" || waiter.version !== (found?.version ?? null)
        if (isNews && this.#remove(key, waiter)) waiter.done(result)
      }
    }
  }

  #failAll(failure: KvLink.Failure): void {
    for (const key of this.#keys.values()) {
      for (const waiter of key.waiters) if (this.#remove(key, waiter)) waiter.done(failure)
    }
    this.#forgotten.clear()
    this.#current = undefined
  }

  /** Reads some of the stale keys, and learns which others have changed. */
  #read(): Effect.Effect<void> {
    const batch = new Map([...this.#stale.values().take(maxReads)].map((key) => [key, [...key.waiters]]))
    const forgotten = [...this.#forgotten.values().take(maxForgotten)]
    for (const key of batch.keys()) this.#stale.delete(key)
    for (const path of forgotten) this.#forgotten.delete(path)

    const reads = [...batch.keys()].map(({ get }) => get)
    return Effect.match(this.#route("read", (engine, pass) => this.#subscribe(engine, pass).read(reads, forgotten)), {
      onSuccess: (reading) => this.#answer(batch, reading),
      onFailure: (failure) => this.#failAll(failure)
    })
  }

  /** Waits for the engine, and returns whether a read is due. After a failure, that read finds the new primary. */
  readonly #awaitChanges: Effect.Effect<boolean> = Effect.suspend(() =>
    Effect.matchEffect(this.#route("read", (engine, pass) => this.#subscribe(engine, pass).changes), {
      onSuccess: (paths) =>
        Effect.sync(() => {
          this.#noteChanges(paths)
          return this.#forgotten.size > 0
        }),
      onFailure: () => Effect.as(Effect.sleep(retryMs), true)
    })
  )

  readonly run: Effect.Effect<never> = Effect.forever(Effect.gen({ self: this }, function*() {
    yield* Metric.update(watches, this.#count)
    this.#wake.closeUnsafe()
    this.#noteExpiries()
    if (this.#stale.size > 0 || this.#forgotten.size >= maxForgotten) return yield* this.#read()
    if (this.#keys.size + this.#forgotten.size === 0) return yield* this.#wake.await

    const woken = Effect.timeoutOption(this.#wake.await, Math.max(1, this.#nextExpiry - this.#now()))
    const isReadDue = yield* Effect.raceFirst(this.#awaitChanges, Effect.as(woken, false))
    if (isReadDue) yield* this.#read()
  }))
}
