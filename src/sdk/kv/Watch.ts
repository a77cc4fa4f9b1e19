/** Follows a key's value as an async iterator. A binding's watchers of one key share one request at a time, so they get
 * its responses in the store's order. A slow watcher keeps only the latest value.
 *
 * Invariants: M5 (the watchers are bounded, and a key without any keeps nothing). */
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import * as KnownOptions from "../KnownOptions.ts"
import * as Arguments from "./Arguments.ts"
import { KvError } from "./KvError.ts"
import type * as Namespace from "./Namespace.ts"
import * as Operations from "./Operations.ts"
import * as Values from "./Values.ts"

export type Request = Pick<KvLink.Await, "key" | "version">
export type Result = Exclude<KvLink.Changed, KvLink.Failure> | KvLink.Ended | Operations.Failure

export interface Source {
  /** Calls `done` once, and never synchronously, unless the returned function cancels the request first. */
  readonly awaitChange: (request: Request, done: (result: Result) => void) => () => void
  /** Returns a signal that aborts at the end of the call that is running, if any. */
  readonly callSignal?: (() => AbortSignal | undefined) | undefined
  /** Absent outside an instance. */
  readonly quota?: Quota | undefined
  /** Marks the caller as waiting, until the returned function is called. */
  readonly beginWait?: (() => () => void) | undefined
}

type Listener = (result: Result) => void

/** A watcher takes about 2 KiB of memory with its loop, or 7 KiB as an Effect `Stream`. */
const watchersPerMb = 100

/** Counts the watchers of an instance's bindings, and refuses more than its memory can hold. */
export class Quota {
  readonly #limit: number
  #used = 0

  constructor(memoryMb: number) {
    this.#limit = memoryMb * watchersPerMb
  }

  take(): void {
    if (this.#used >= this.#limit) {
      throw new KvError("overloaded", `the instance has ${this.#limit} watchers: end some, or raise --memory`)
    }
    this.#used++
  }

  release(): void {
    this.#used--
  }
}

/** The watchers of one key. */
class Feed {
  readonly #request: (version: Request["version"], done: Listener) => () => void
  /** The watchers that need a first value, which must come from a request that is sent after they began. */
  readonly #joining = new Set<Listener>()
  /** Those whose first value has been requested. */
  readonly #reading = new Set<Listener>()
  readonly #following = new Set<Listener>()
  #version: string | null = null
  #sent: { readonly isWaiting: boolean; readonly cancel: () => void } | undefined

  constructor(source: Source, key: string) {
    this.#request = (version, done) => source.awaitChange({ key, version }, done)
  }

  get isEmpty(): boolean {
    return this.#joining.size + this.#reading.size + this.#following.size === 0
  }

  add(listener: Listener): void {
    this.#joining.add(listener)
    if (this.#sent?.isWaiting === true) this.#cancel()
    if (this.#sent === undefined) this.#send()
  }

  remove(listener: Listener): void {
    for (const stage of [this.#joining, this.#reading, this.#following]) stage.delete(listener)
    if (this.isEmpty) this.#cancel()
  }

  #cancel(): void {
    this.#sent?.cancel()
    this.#sent = undefined
  }

  #send(): void {
    const isWaiting = this.#joining.size === 0
    for (const listener of this.#joining) this.#reading.add(listener)
    this.#joining.clear()
    this.#sent = { isWaiting, cancel: this.#request(isWaiting ? this.#version : undefined, this.#receive) }
  }

  /** At the quota, only the new watchers fail. */
  #refuse(failure: Result): void {
    this.#sent = undefined
    for (const listener of Array.from(this.#reading)) listener(failure)
    if (!this.isEmpty) this.#send()
  }

  /** A listener removes itself when it gets an end or a failure. */
  readonly #receive = (result: Result): void => {
    const isRefusal = result._tag === "Failure" && result.reason === "overloaded" && this.#reading.size > 0
    if (isRefusal) return this.#refuse(result)

    const version = result._tag === "Found" ? result.version : null
    const isRepeat = (result._tag === "Found" || result._tag === "Missing") && version === this.#version
    const listeners = [...isRepeat ? [] : this.#following, ...this.#reading]
    for (const listener of this.#reading) this.#following.add(listener)
    this.#reading.clear()
    this.#version = version
    this.#sent = undefined

    for (const listener of listeners) listener(result)
    if (!this.isEmpty) this.#send()
  }
}

interface Subscription {
  readonly decode: Values.Decode
  readonly signal: AbortSignal | undefined
  /** Returns the function that unsubscribes. */
  readonly subscribe: (listener: Listener) => () => void
}

/** Unlike a generator's, its `return` takes effect while a `next` is waiting. */
class Watcher implements AsyncIterableIterator<unknown> {
  readonly #describe: () => Subscription
  readonly #beginWait: Source["beginWait"]
  #decode: Values.Decode | undefined
  #unsubscribe: (() => void) | undefined
  #latest: Uint8Array | null | undefined
  #failure: Operations.Failure | undefined
  #hasEnded = false
  #news: PromiseWithResolvers<void> | undefined

  /** `describe` runs on the first `next`, and may throw. */
  constructor(describe: () => Subscription, beginWait: Source["beginWait"]) {
    this.#describe = describe
    this.#beginWait = beginWait
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  async next(): Promise<IteratorResult<unknown>> {
    try {
      if (this.#decode === undefined && !this.#hasEnded) this.#start()
      while (this.#latest === undefined && !this.#hasEnded) {
        this.#news ??= Promise.withResolvers()
        await this.#news.promise.finally(this.#beginWait?.())
      }
      return this.#take()
    } catch (error) {
      this.#close()
      throw error
    }
  }

  async return(): Promise<IteratorResult<unknown>> {
    this.#close()
    return { done: true, value: undefined }
  }

  #start(): void {
    const { decode, signal, subscribe } = this.#describe()
    this.#decode = decode
    if (signal?.aborted === true) return this.#close()

    const unsubscribe = subscribe(this.#receive)
    signal?.addEventListener("abort", this.#close)
    this.#unsubscribe = () => {
      signal?.removeEventListener("abort", this.#close)
      unsubscribe()
    }
  }

  /** A value that arrived before the end is still delivered. */
  #take(): IteratorResult<unknown> {
    const bytes = this.#latest
    this.#latest = undefined
    // The caller may change the bytes, which other watchers share.
    if (bytes !== undefined) return { done: false, value: bytes && this.#decode?.(new Uint8Array(bytes)) }
    return this.#failure === undefined ? { done: true, value: undefined } : Operations.reject(this.#failure)
  }

  readonly #receive: Listener = (result) => {
    if (result._tag === "Found") this.#latest = result.value
    else if (result._tag === "Missing") this.#latest = null
    else this.#end(result._tag === "Failure" ? result : undefined)
    this.#notify()
  }

  readonly #close = (): void => {
    this.#latest = undefined
    this.#end(undefined)
    this.#notify()
  }

  #end(failure: Operations.Failure | undefined): void {
    this.#hasEnded = true
    this.#failure = failure
    this.#unsubscribe?.()
    this.#unsubscribe = undefined
  }

  #notify(): void {
    this.#news?.resolve()
    this.#news = undefined
  }
}

type Options = Namespace.WatchOptions<keyof Namespace.Values>

const known: KnownOptions.KnownOptions<Options> = {
  type: KnownOptions.unchecked,
  signal: {
    accepts: (value) => value === null || typeof Object(value).aborted === "boolean",
    expected: "an AbortSignal"
  }
}

const toOptions = ([format, ...rest]: ReadonlyArray<unknown>): Options =>
  Arguments.toOptions<Options>("watch()", known, [Arguments.expandFormat(format), ...rest])

export const make = (source: Source): Namespace.Transactional["watch"] => {
  const feeds = new Map<string, Feed>()

  const subscribe = (key: string, listener: Listener): () => void => {
    source.quota?.take()

    const feed = feeds.get(key) ?? new Feed(source, key)
    feeds.set(key, feed)
    feed.add(listener)
    return () => {
      source.quota?.release()
      feed.remove(listener)
      if (feed.isEmpty) feeds.delete(key)
    }
  }

  const watch = (given: unknown, ...rest: ReadonlyArray<unknown>): AsyncIterableIterator<unknown> => {
    // A response's stream may first be read outside its call.
    const callSignal = source.callSignal?.()
    const describe = (): Subscription => {
      const { signal, type } = toOptions(rest)
      const key = Operations.parseKey(Values.toKey(given))
      return {
        signal: signal ?? callSignal,
        decode: Values.decoderOf(type),
        subscribe: (listener) => subscribe(key, listener)
      }
    }
    return new Watcher(describe, source.beginWait)
  }
  return watch as Namespace.Transactional["watch"]
}
