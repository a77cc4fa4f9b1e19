/** One run of a transaction's function. It reads from the store as usual, remembers the versions, and buffers its writes. */
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import * as KnownOptions from "../KnownOptions.ts"
import * as Arguments from "./Arguments.ts"
import * as Commits from "./Commits.ts"
import type * as Confirmed from "./Confirmed.ts"
import { KvError } from "./KvError.ts"
import type * as Namespace from "./Namespace.ts"
import * as Operations from "./Operations.ts"
import * as Values from "./Values.ts"
import { noValue } from "./Wire.ts"

export type Content = Pick<KvLink.Found, "metadata" | "value"> | undefined
type Rest = ReadonlyArray<unknown>

export interface Store {
  /** It may return a value that a commit has confirmed within `maxAgeMs`. */
  readonly read: (key: string, maxAgeMs: number | undefined) => Promise<Operations.Result>
  /** In Unix milliseconds. */
  readonly now: () => number
}

/** Predicts a write's result, as the store would apply it. */
export const apply = (content: Content, change: KvLink.Change): Content => {
  if (change._tag === "Put") return change
  if (change._tag === "Delete") return undefined

  const count = Operations.addTo(content === undefined ? "0" : Values.toText(content.value), change.by)
  if (typeof count !== "number") throw new KvError(count.reason, count.message)
  return { ...content, value: Buffer.from(String(count)) }
}

type PutOptions = Namespace.UpdateOptions & Pick<Namespace.PutOptions, "metadata">
type ReadOptions = Exclude<Namespace.Format<keyof Namespace.Values>, string>

const putOptions: KnownOptions.KnownOptions<PutOptions> = { ...Arguments.update, metadata: KnownOptions.unchecked }

const toOptions = <A>(method: string, rest: Rest, known: KnownOptions.KnownOptions<A>): Partial<A> =>
  Arguments.toOptions(`a transaction's ${method}()`, known, rest)

export class Attempt {
  readonly reads = new Map<string, Confirmed.Value>()
  readonly writes: Array<KvLink.Change> = []
  readonly budget = new Commits.Budget()
  /** The first failed operation. It prevents the commit, even if the function catches the error. */
  failure: { readonly error: unknown; readonly isOfStore: boolean } | undefined
  #isOpen = true
  #pendingReads = 0
  readonly #store: Store
  readonly #contents = new Map<string, Promise<Content>>()
  readonly #changes = new Map<string, ReadonlyArray<KvLink.Change>>()

  constructor(store: Store) {
    this.#store = store
  }

  readonly tx = {
    get: async (key: unknown, ...rest: Rest) => (await this.#get(key, rest)).value,
    getWithMetadata: (key: unknown, ...rest: Rest) => this.#get(key, rest),
    put: (key: unknown, value: unknown, ...rest: Rest) =>
      this.#write(() => {
        const options = toOptions<PutOptions>("put", rest, putOptions)
        if (Values.isStream(value)) Operations.invalid("in a transaction, a value cannot be a stream")

        const fields = { keepsLifetime: options.keepTtl, metadata: Values.toJson(options.metadata) }
        return [
          { _tag: "Put", key, ...fields, ...Operations.lifetime(options, this.#store.now) },
          Values.toBytes(value)
        ]
      }),
    delete: (key: unknown, ...rest: Rest) =>
      this.#write(() => {
        toOptions("delete", rest, {})
        return [{ _tag: "Delete", key }, noValue]
      }),
    increment: (key: unknown, by: unknown = 1, ...rest: Rest) =>
      this.#write(() => {
        const options = toOptions<Namespace.Lifetime>("increment", rest, Arguments.lifetime)
        const lifetime = Operations.lifetime(options, this.#store.now)
        return [{ _tag: "Increment", key, by, ...lifetime }, noValue]
      })
  } as Namespace.Transaction

  /** Ends the attempt. It fails if a read is unfinished, because the writes that follow that read would be lost. */
  close(): void {
    this.#isOpen = false
    if (this.#pendingReads === 0) return

    const error = new KvError("invalid", "the transaction returned before a read had finished: await every read")
    this.failure ??= { error, isOfStore: false }
  }

  #run<A>(operation: () => A): A {
    if (!this.#isOpen) Operations.invalid("the transaction has ended: await everything that uses it before you return")
    try {
      return operation()
    } catch (error) {
      this.failure ??= { error, isOfStore: false }
      throw error
    }
  }

  #write(describe: () => readonly [Operations.Fields, Uint8Array]): void {
    this.#run(() => {
      const [fields, value] = describe()
      const change = Commits.toChange({ ...fields, key: Values.toKey(fields["key"]) }, "", value)
      this.budget.write(change)
      this.writes.push(change)

      // Only an increment depends on the earlier value.
      const earlier = change._tag === "Increment" ? this.#changes.get(change.key) ?? [] : []
      this.#changes.set(change.key, [...earlier, change])
    })
  }

  async #get(
    given: unknown,
    [format, ...rest]: Rest
  ): Promise<{ readonly value: unknown; readonly metadata: unknown }> {
    const { changes, decode, stored } = this.#run(() => {
      const options = Arguments.expandFormat(format)
      const { cacheTtl, consistent, type } = toOptions<ReadOptions>("get", [options, ...rest], Arguments.read)
      const decode = Values.decoderOf(type)
      const maxAgeMs = typeof cacheTtl === "number" && cacheTtl > 0 && consistent !== true ? 1000 * cacheTtl : undefined
      const { key } = Commits.toChange({ _tag: "Delete", key: Values.toKey(given) }, "", noValue)
      const changes = this.#changes.get(key) ?? []
      const isReplaced = changes[0] !== undefined && changes[0]._tag !== "Increment"
      return { changes, decode, stored: isReplaced ? undefined : this.#readOnce(key, maxAgeMs) }
    })

    this.#pendingReads++
    const content = changes.reduce(apply, await Promise.resolve(stored).finally(() => this.#pendingReads--))
    if (content === undefined) return { value: null, metadata: null }
    // The caller may change the bytes, and read the key again.
    return { value: decode(new Uint8Array(content.value)), metadata: JSON.parse(content.metadata ?? "null") }
  }

  #readOnce(key: string, maxAgeMs: number | undefined): Promise<Content> {
    const known = this.#contents.get(key)
    if (known !== undefined) return known

    this.budget.read(key)
    const pending = this.#read(key, maxAgeMs).catch((error: unknown) => {
      this.failure ??= { error, isOfStore: true }
      throw error
    })
    this.#contents.set(key, pending)
    return pending
  }

  async #read(key: string, maxAgeMs: number | undefined): Promise<Content> {
    const result = await this.#store.read(key, maxAgeMs)
    if (result._tag !== "Found" && result._tag !== "Missing") return Operations.reject(result)

    this.reads.set(key, result)
    return result._tag === "Found" ? result : undefined
  }
}
