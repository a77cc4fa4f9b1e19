/** One run of a transaction's function. It reads from the store as usual, remembers the versions, and buffers its writes. */
import type * as KvLink from "../protocol/KvLink.ts"
import * as Commits from "./Commits.ts"
import { KvError } from "./KvError.ts"
import type * as Namespace from "./Namespace.ts"
import * as Operations from "./Operations.ts"
import * as Values from "./Values.ts"
import { noValue } from "./Wire.ts"

type Content = Pick<KvLink.Found, "metadata" | "value"> | undefined
type Format = Namespace.Format<keyof Namespace.Values> | undefined

export interface Store {
  readonly read: (key: string) => Promise<Operations.Result>
  /** In Unix milliseconds. */
  readonly now: () => number
}

/** Predicts a write's result, as the store would apply it. */
const apply = (content: Content, change: KvLink.Change): Content => {
  if (change._tag === "Put") return change
  if (change._tag === "Delete") return undefined

  const count = Operations.addTo(content === undefined ? "0" : Values.toText(content.value), change.by)
  if (typeof count !== "number") throw new KvError(count.reason, count.message)
  return { ...content, value: Buffer.from(String(count)) }
}

const checkOptions = (method: string, options: object | null | undefined, known: ReadonlyArray<string>): void => {
  const isKnown = ([name, value]: [string, unknown]): boolean => value === undefined || known.includes(name)
  if (typeof (options ?? {}) === "object" && Object.entries(options ?? {}).every(isKnown)) return
  Operations.invalid(
    `in a transaction, ${method}() takes ${known.length === 0 ? "no options" : `only { ${known.join(", ")} }`}`
  )
}

const lifetimes = ["expirationTtl", "expiration"]

export class Attempt {
  readonly checks: Array<KvLink.Check> = []
  readonly writes: Array<KvLink.Change> = []
  /** The first operation that failed. The attempt cannot commit without it, even if its function goes on. */
  failure: { readonly error: unknown; readonly isOfStore: boolean } | undefined
  #isOpen = true
  readonly #store: Store
  readonly #budget = new Commits.Budget()
  readonly #reads = new Map<string, Promise<Content>>()
  readonly #changes = new Map<string, ReadonlyArray<KvLink.Change>>()

  constructor(store: Store) {
    this.#store = store
  }

  readonly tx: Namespace.Transaction = {
    get: async (key: unknown, format?: Format) => (await this.#get(key, format)).value,
    getWithMetadata: (key: unknown, format?: Format) => this.#get(key, format),
    put: (key, value, options) =>
      this.#write(() => {
        checkOptions("put", options, [...lifetimes, "keepTtl", "metadata"])
        const fields = { keepsLifetime: options?.keepTtl, metadata: Values.toJson(options?.metadata) }
        return [
          { _tag: "Put", key, ...fields, ...Operations.lifetime(options ?? {}, this.#store.now) },
          Values.toBytes(value)
        ]
      }),
    delete: (key, options?: object) =>
      this.#write(() => {
        checkOptions("delete", options, [])
        return [{ _tag: "Delete", key }, noValue]
      }),
    increment: (key, by = 1, options) =>
      this.#write(() => {
        checkOptions("increment", options, lifetimes)
        return [{ _tag: "Increment", key, by, ...Operations.lifetime(options ?? {}, this.#store.now) }, noValue]
      })
  } as Namespace.Transaction

  close(): void {
    this.#isOpen = false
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
      this.#budget.write(change)
      this.writes.push(change)

      // Only an increment depends on the earlier value.
      const earlier = change._tag === "Increment" ? this.#changes.get(change.key) ?? [] : []
      this.#changes.set(change.key, [...earlier, change])
    })
  }

  async #get(given: unknown, format: Format): Promise<{ readonly value: unknown; readonly metadata: unknown }> {
    const { changes, decode, stored } = this.#run(() => {
      const decode = Values.decoderOf(typeof format === "object" ? format?.type : format)
      const { key } = Commits.toChange({ _tag: "Delete", key: Values.toKey(given) }, "", noValue)
      const changes = this.#changes.get(key) ?? []
      const isReplaced = changes[0] !== undefined && changes[0]._tag !== "Increment"
      return { changes, decode, stored: isReplaced ? undefined : this.#readOnce(key) }
    })

    const content = changes.reduce(apply, await stored)
    if (content === undefined) return { value: null, metadata: null }
    // The caller may change the bytes, and read the key again.
    return { value: decode(new Uint8Array(content.value)), metadata: JSON.parse(content.metadata ?? "null") }
  }

  #readOnce(key: string): Promise<Content> {
    const known = this.#reads.get(key)
    if (known !== undefined) return known

    this.#budget.read(key)
    const pending = this.#read(key).catch((error: unknown) => {
      this.failure ??= { error, isOfStore: true }
      throw error
    })
    this.#reads.set(key, pending)
    return pending
  }

  async #read(key: string): Promise<Content> {
    const result = await this.#store.read(key)
    if (result._tag !== "Found" && result._tag !== "Missing") return Operations.reject(result)

    const found = result._tag === "Found" ? result : undefined
    this.checks.push({ key, version: found?.version ?? null })
    return found
  }
}
