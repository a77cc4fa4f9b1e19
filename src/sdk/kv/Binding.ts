/** Implements the Workers KV interface with key-value operations. */
import * as KvLink from "../../contract/protocol/KvLink.ts"
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import * as Arguments from "./Arguments.ts"
import type { Run } from "./Client.ts"
import { KvError } from "./KvError.ts"
import type * as Namespace from "./Namespace.ts"
import * as Operations from "./Operations.ts"
import { Updater } from "./Updater.ts"
import { collect, type Decode, decoderOf, isStream, parseJson, toBytes, toJson, toKey, toText } from "./Values.ts"
import { noValue } from "./Wire.ts"

type Format = Namespace.Format<keyof Namespace.Values> | undefined
type Present = (found: KvLink.Found, decode: Decode) => unknown

type Send = (fields: Operations.Fields, value?: Uint8Array) => Promise<Operations.Result>

/** The methods that only a node implements. See `NodeBinding`. */
export type Extensions = Pick<Namespace.Transactional, "transaction" | "watch">

export interface Store {
  readonly run: Run
  /** The store's time, in Unix milliseconds. */
  readonly now?: (() => number) | undefined
  readonly extend: (sender: { readonly send: Send; readonly now: () => number }) => Extensions
}

/** A key during an update. */
interface Content extends Pick<KvLink.Put, "expiresAt" | "keepsLifetime" | "metadata" | "ttlMs" | "value"> {
  /** Receives the version of the batch's write. */
  readonly stored?: { version?: string } | undefined
}
type Updates = Updater<Content | undefined>

const maxBulkKeys = 100

/** Leads from a method to the binding that it was made for. A bundle and its node each have a copy of this module.
 *
 * It is on the methods, because programs list a binding's keys, and wrap it in proxies that expect only methods. */
const original = Symbol.for("shoal.kv.original")

const mark = (binding: Namespace.Transactional): Namespace.Transactional => {
  // A direct reference would be a cycle for a program that walks the binding.
  const value = (): Namespace.Binding => binding
  for (const method of Object.values(binding)) Object.defineProperty(method, original, { value })
  return binding
}

/** Reads a descriptor, which does not trigger the `get` trap of a proxy. */
const originalOf = (method: unknown): Namespace.Binding | undefined =>
  typeof method === "function" ? Object.getOwnPropertyDescriptor(method, original)?.value() : undefined

/** Every caller gets its own object, and can change it without affecting another's. */
const copy = <A extends Namespace.Binding>(binding: A): A => ({ ...binding })

/** Returns one object for all the copies of a binding, unless the caller has replaced any of the methods in `used`. */
export const identify = (
  kv: Namespace.Namespace,
  used: readonly [keyof Namespace.Namespace, ...Array<keyof Namespace.Namespace>]
): Namespace.Namespace => {
  const shared = originalOf(kv[used[0]])
  return shared !== undefined && used.every((name) => kv[name] === shared[name]) ? shared : kv
}

const toValue: Present = ({ value }, decode) => decode(value)

const toEntry: Present = ({ expiresAt, metadata, value, version }, decode) => ({
  value: decode(value),
  metadata: metadata === undefined ? null : JSON.parse(metadata),
  version,
  ...expiresAt !== undefined && { expiration: Operations.toSeconds(expiresAt) }
})

const written = (result: Operations.Result): KvLink.Written =>
  result._tag === "Written" ? result : Operations.reject(result)

const readContent = async (send: Send, key: string): Promise<readonly [Content | undefined, string | null]> => {
  const result = await send({ _tag: "Get", key, ...Operations.freshness() })
  if (result._tag === "Missing") return [undefined, null]
  return result._tag === "Found"
    ? [{ ...result, keepsLifetime: true, stored: {} }, result.version]
    : Operations.reject(result)
}

const fingerprintOf = (content: Content | undefined): string | undefined =>
  content && Operations.fingerprint(content.value, content.metadata)

/** A write depends only on the content that was read, so a concurrent renewal neither fails it nor is undone by it. */
const makeUpdater = (send: Send, now: () => number): Updates =>
  new Updater<Content | undefined>({
    now,
    read: (key) => readContent(send, key),
    write: async (key, content, ifVersion, before) => {
      const fields = { ...content, _tag: content ? "Put" : "Delete", key, ifVersion, orContent: fingerprintOf(before) }
      const { version } = written(await send(fields, content?.value))
      if (content?.stored) content.stored.version = version
    }
  })

const makeUpdate =
  (updater: Updates, now: () => number) =>
  async (key: unknown, change: (text: string | null) => unknown, options?: Namespace.UpdateOptions) => {
    const given = Operations.lifetime(options ?? {}, now)
    const renews = (given.ttlMs ?? given.expiresAt) !== undefined && options?.keepTtl !== true
    // An invalid update must not fail the others in its batch.
    Operations.parse({ _tag: "Put", key: toKey(key), ...given }, "", 0)

    return updater.update(String(key), (old) => {
      const before = old === undefined ? null : toText(old.value)
      const text = change(before)
      if (text === null) return [undefined, text]
      if (typeof text !== "string") return Operations.invalid("an update must return a string or null, synchronously")
      if (text === before && !renews) return [old, text]

      const value = toBytes(text)
      Operations.checkSize("the value", value.length, KvLink.maxValueBytes)
      return [old && !renews ? { ...old, value } : { stored: {}, ...old, ...given, value, keepsLifetime: false }, text]
    })
  }

/** The store cannot renew a large value in place, so that is written again. */
const touch = async (
  send: Send,
  updater: Updates,
  fields: Operations.Fields & KvLink.Lifetime
): Promise<string | null> => {
  const touched = await send(fields)
  if (touched._tag === "Missing") return null
  if (touched._tag !== "Failure" || touched.reason !== "too-large") return written(touched).version

  const { expiresAt, idempotencyKey, ifVersion, key, ttlMs } = fields
  if ((ifVersion ?? idempotencyKey) === undefined) {
    const renewal = { expiresAt, ttlMs, keepsLifetime: false }
    const stored = await updater.update(String(key), (old) => [old && { ...old, ...renewal }, old?.stored])
    return stored?.version ?? null
  }

  const found = await send({ _tag: "Get", key })
  if (found._tag !== "Found") return found._tag === "Missing" ? null : Operations.reject(found)
  const put = { ...fields, _tag: "Put", metadata: found.metadata, ifVersion: ifVersion ?? found.version }
  const result = await send(put, found.value)
  if (result._tag !== "Failure" || result.reason !== "condition-failed" || ifVersion !== undefined) {
    return written(result).version
  }
  // The key has changed since the read, but the caller set no condition.
  return touch(send, updater, { ...fields, idempotencyKey: undefined })
}

const list = async (send: Send, options: Namespace.ListOptions): Promise<Namespace.Page> => {
  const fields = Operations.list(options)
  const result = await send(fields)
  if (result._tag !== "Page") return Operations.reject(result)
  if (fields["withValues"] !== true) return Operations.toPage(result)

  // A page has at most one value that is stored in parts. It is read separately, and may be gone by then.
  const complete = async (entry: KvLink.Page["keys"][number]) => {
    if (entry.text !== undefined) return [entry]
    const [content] = await readContent(send, entry.key)
    return content === undefined ? [] : [{ ...entry, text: toText(content.value) }]
  }
  const page = Operations.toPage({ ...result, keys: (await Promise.all(result.keys.map(complete))).flat() })
  if (options.values === "json") { for (const key of page.keys) key.value = parseJson(String(key.value)) }
  return page
}

export const make = (binding: string, { extend, now = () => Date.now(), run }: Store): Namespace.Transactional => {
  const send: Send = (fields, value = noValue) => run(Operations.parse(fields, binding, value.length), value)
  const updater = makeUpdater(send, now)

  const toWrite = (
    _tag: KvLink.Write["_tag"],
    key: unknown,
    options?: Namespace.PutOptions
  ): Operations.Fields & KvLink.Lifetime => ({
    _tag,
    key: toKey(key),
    ifVersion: options?.ifVersion,
    idempotencyKey: options?.idempotencyKey,
    keepsLifetime: options?.keepTtl,
    metadata: toJson(options?.metadata),
    ...options && Operations.lifetime(options, now)
  })

  const set = async (key: unknown, value: unknown, options?: Namespace.PutOptions): Promise<string> =>
    written(await send(toWrite("Put", key, options), isStream(value) ? await collect(value) : toBytes(value))).version

  const read = async (key: unknown, format: Format, present: Present): Promise<unknown> => {
    const options = typeof format === "object" ? format : { type: format }
    const type = options?.type ?? "text"
    const decode = decoderOf(type)
    if (Array.isArray(key)) {
      if (type !== "text" && type !== "json") Operations.invalid(`the type of a bulk read must be "text" or "json"`)
      if (key.length === 0 || key.length > maxBulkKeys) Operations.invalid(`a bulk read takes 1 to ${maxBulkKeys} keys`)
      return new Map(
        await Promise.all(key.map(async (each) => [toKey(each), await read(each, options, present)] as const))
      )
    }
    const result = await send({ _tag: "Get", key: toKey(key), ...Operations.freshness(options?.consistent) })
    if (result._tag === "Missing") return null
    return result._tag === "Found" ? present(result, decode) : Operations.reject(result)
  }

  const methods: Arguments.Methods = {
    get: (key: unknown, format: Format): Promise<unknown> => read(key, format, toValue),
    getWithMetadata: async (key: unknown, format: Format): Promise<unknown> => {
      const found = await read(key, format, toEntry) ?? { value: null, metadata: null, version: null }
      return Array.isArray(key) ? found : { ...found, cacheStatus: null }
    },
    set,
    put: async (...values: Parameters<typeof set>): Promise<void> => void await set(...values),
    touch: async (key: unknown, options?: Namespace.TouchOptions) =>
      touch(send, updater, toWrite("Touch", key, options)),
    update: makeUpdate(updater, now),
    delete: async (key: unknown, options?: Namespace.DeleteOptions): Promise<void> => {
      const result = await send(toWrite("Delete", key, options))
      if (result._tag !== "Missing") written(result)
    },
    increment: async (key: unknown, by: unknown = 1, options?: Namespace.IncrementOptions): Promise<number> => {
      const result = await send({ ...toWrite("Increment", key, options), by })
      return written(result).count ?? Operations.reject(result)
    },
    list: (options?: Namespace.ListOptions): Promise<Namespace.Page> => list(send, options ?? {})
  }
  return copy(mark({ ...Arguments.check(methods), ...extend({ send, now }) }))
}

const maxShared = 256

/** Returns a copy of the same binding for each use of a name, so that their updates wait for each other. */
export const share = <A extends Namespace.Binding>(create: (name: string) => A): (name: string) => A => {
  const known = new Map<string, A>()
  return (name) => {
    const binding = known.get(name) ?? create(name)
    if (known.size < maxShared) known.set(name, binding)
    return copy(binding)
  }
}

/** Copies one of the running function's bindings. */
export const findOwn = (name: string): Namespace.Transactional | undefined => {
  const bindings = Reflect.get(process, RouterLink.bindings)?.("pristine") ?? {}
  return Object.hasOwn(bindings, name) && "get" in bindings[name] ? copy(bindings[name]) : undefined
}

/** Returns extensions that fail when they are used. */
export const refuse = (error: () => KvError): Extensions => {
  const reject = (): Promise<never> => Promise.reject(error())
  const watch = (): AsyncIterableIterator<never> => ({ next: reject, [Symbol.asyncIterator]: watch })
  return { transaction: reject, watch }
}

export const unbound = (
  name: string,
  message = `there is no binding ${name}: add it to "kv" in function.json, and run the code on Shoal`
): Namespace.Transactional => {
  const error = (): KvError => new KvError("unbound", message)
  return make(name, { run: () => Promise.reject(error()), extend: () => refuse(error) })
}
