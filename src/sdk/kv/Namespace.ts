/** The types of a key-value binding. PURE. */

/** A value of up to 25 MiB. Text is stored as UTF-8. */
export type Value = string | ArrayBuffer | ArrayBufferView | ReadableStream

/** The result of a read in each format. */
export interface Values {
  text: string
  json: unknown
  arrayBuffer: ArrayBuffer
  stream: ReadableStream<Uint8Array>
}

/** The options of every read. */
export interface ReadOptions {
  /** By default, a read sees every acknowledged write, or rejects with the code `unavailable`. With `false`, a node that
   * is cut off from the others reads its own copy, however old that is. */
  readonly consistent?: boolean | undefined
}

/** Selects the format of a read. Only a transaction uses `cacheTtl`: it skips the read if one of the instance's commits
 * has confirmed the key within that many seconds, and runs again if the key has changed. */
export type Format<Type> =
  | Type
  | ReadOptions & { readonly type?: Type | undefined; readonly cacheTtl?: number | undefined }

/** A value and its attributes. They are all null if the key does not exist. */
export interface Entry<A, Metadata = unknown> {
  value: A | null
  metadata: Metadata | null
  /** Changes with every write. Pass it as `ifVersion`. */
  version: string | null
  /** In seconds since the Unix epoch, rounded down. Absent unless the key has a lifetime. */
  expiration?: number
  cacheStatus: null
}

/** When a key expires. By default, it never does. */
export interface Lifetime {
  /** In seconds from now, at least 0.001. It takes precedence over `expiration`. */
  readonly expirationTtl?: number | undefined
  /** In seconds since the Unix epoch. */
  readonly expiration?: number | undefined
}

/** The options of every write. */
export interface WriteOptions {
  /** For an hour, another write to the same key with this text changes nothing, and gets the first result. */
  readonly idempotencyKey?: string | undefined
}

/** The options of `delete`. */
export interface DeleteOptions extends WriteOptions {
  /** The version that the key must have, or null if it must not exist. Otherwise, the write rejects with the code
   * `condition-failed`. */
  readonly ifVersion?: string | null | undefined
}

/** The options of `update`. */
export interface UpdateOptions extends Lifetime {
  /** Keeps the lifetime of a key that exists. `expirationTtl` and `expiration` then apply only to a new key. */
  readonly keepTtl?: boolean | undefined
}

/** The options of `touch`, which must include a lifetime. */
export interface TouchOptions extends DeleteOptions, Lifetime {}

/** The options of `put` and `set`. */
export interface PutOptions extends DeleteOptions, UpdateOptions {
  /** Up to 1 KiB as JSON. */
  readonly metadata?: unknown
}

/** The options of `increment`. The lifetime applies only if the increment creates the key. */
export interface IncrementOptions extends WriteOptions, Lifetime {}

/** The options of `list`. */
export interface ListOptions extends ReadOptions {
  readonly prefix?: string | null | undefined
  /** Default and maximum: 1,000. */
  readonly limit?: number | undefined
  /** Continues a listing. Pass the same `prefix` and `reverse` again. */
  readonly cursor?: string | null | undefined
  /** Starts after this whole key, which need not exist. */
  readonly after?: string | null | undefined
  /** Lists from the last key to the first. */
  readonly reverse?: boolean | undefined
  /** Adds each key's `value`. A page then ends with the value that exceeds 256 KiB in total. */
  readonly values?: "text" | "json" | undefined
}

/** A key in a listing. */
export interface Key<Metadata = unknown> {
  name: string
  /** In seconds since the Unix epoch. */
  expiration?: number
  metadata?: Metadata
  /** Only with the option `values`. */
  value?: unknown
}

/** A page of a listing. It may have few keys, or none, and still not be the last. */
export type Page<Metadata = unknown> =
  | { keys: Array<Key<Metadata>>; list_complete: false; cursor: string; cacheStatus: null }
  | { keys: Array<Key<Metadata>>; list_complete: true; cursor?: never; cacheStatus: null }

/** The methods of Workers KV, and counters. Keys have up to 512 bytes. Operations reject with `KvError`. */
export interface Namespace {
  /** Reads a key, or up to 100 keys. A missing key is null. */
  get<Type extends Exclude<keyof Values, "json"> = "text">(key: string, as?: Format<Type>): Promise<Values[Type] | null>
  get<A = unknown>(key: string, as: Format<"json">): Promise<A | null>
  get(keys: ReadonlyArray<string>, as?: Format<"text">): Promise<Map<string, string | null>>
  get<A = unknown>(keys: ReadonlyArray<string>, as: Format<"json">): Promise<Map<string, A | null>>
  /** Like `get`, with each key's metadata and version. */
  getWithMetadata<M = unknown>(key: string, as?: Format<"text">): Promise<Entry<string, M>>
  getWithMetadata<A = unknown, M = unknown>(key: string, as: Format<"json">): Promise<Entry<A, M>>
  getWithMetadata<M = unknown>(key: string, as: Format<"arrayBuffer">): Promise<Entry<ArrayBuffer, M>>
  getWithMetadata<M = unknown>(key: string, as: Format<"stream">): Promise<Entry<Values["stream"], M>>
  getWithMetadata<M = unknown>(
    keys: ReadonlyArray<string>,
    as?: Format<"text">
  ): Promise<Map<string, Omit<Entry<string, M>, "cacheStatus"> | null>>
  getWithMetadata<A = unknown, M = unknown>(
    keys: ReadonlyArray<string>,
    as: Format<"json">
  ): Promise<Map<string, Omit<Entry<A, M>, "cacheStatus"> | null>>
  /** Replaces a key's value, metadata and lifetime. */
  put(key: string, value: Value, options?: PutOptions): Promise<void>
  /** Succeeds even if the key does not exist. */
  delete(key: string, options?: DeleteOptions): Promise<void>
  /** Atomically adds a safe integer, 1 by default, and returns the sum. A missing key counts as 0. */
  increment(key: string, by?: number, options?: IncrementOptions): Promise<number>
  /** Lists keys in the order of their UTF-8 bytes. */
  list<M = unknown>(options?: ListOptions): Promise<Page<M>>
}

/** A binding, such as `env.SESSIONS`. */
export interface Binding extends Namespace {
  /** Like `put`, and returns the key's new version. A number in place of the options is a lifetime in milliseconds, as
   * Keyv passes it. */
  set(key: string, value: Value, options?: PutOptions | number): Promise<string>
  /** Replaces a key's lifetime, and returns its new version. A missing key stays missing, and gives null. */
  touch(key: string, options: TouchOptions): Promise<string | null>
  /** Atomically replaces a key's text, and returns the result. Null stands for a missing key, so returning it deletes
   * the key. The metadata stays, and so does the lifetime unless `options` has one.
   *
   * `change` must be synchronous, and runs again if another instance has written the key. To abort, throw. An update
   * needs the store to accept writes, even if it changes nothing. */
  update<A extends string | null>(key: string, change: (text: string | null) => A, options?: UpdateOptions): Promise<A>
}

/** The operations of a transaction. Reads see its own writes, which are buffered until its function returns. */
export interface Transaction {
  /** A missing key is null. */
  get<Type extends Exclude<keyof Values, "json"> = "text">(key: string, as?: Format<Type>): Promise<Values[Type] | null>
  get<A = unknown>(key: string, as: Format<"json">): Promise<A | null>
  /** Like `get`, with the key's metadata. */
  getWithMetadata<M = unknown>(key: string, as?: Format<"text">): Promise<Pick<Entry<string, M>, "metadata" | "value">>
  getWithMetadata<A = unknown, M = unknown>(
    key: string,
    as: Format<"json">
  ): Promise<Pick<Entry<A, M>, "metadata" | "value">>
  /** Replaces a key's value, metadata and lifetime. The value can have up to 64 KiB. */
  put(key: string, value: Exclude<Value, ReadableStream>, options?: UpdateOptions & Pick<PutOptions, "metadata">): void
  delete(key: string): void
  /** Adds a safe integer, 1 by default. It does not read the key, so it causes no conflict. */
  increment(key: string, by?: number, options?: Lifetime): void
}

/** The options of `watch`. */
export interface WatchOptions<Type = "text"> {
  readonly type?: Type | undefined
  /** Ends the watch. Default: the signal of the call that began it, which aborts when the visitor has gone. */
  readonly signal?: AbortSignal | undefined
}

/** A binding with transactions and watches. Every real binding is one, although a function can forbid transactions
 * with `"transactions": false`. */
export interface Transactional extends Binding {
  /** Yields a key's value, and then its latest value after each write, deletion or expiry. A missing key is null. It may
   * skip values, but never goes back. The value can have up to 64 KiB.
   *
   * The iteration ends without an error when the signal aborts, or when the instance begins to drain. It throws
   * `KvError` if the store stays unavailable. */
  watch(key: string, as?: "text" | WatchOptions): AsyncIterableIterator<string | null>
  watch<Type extends "arrayBuffer" | "stream">(
    key: string,
    as: Type | WatchOptions<Type>
  ): AsyncIterableIterator<Values[Type] | null>
  watch<A = unknown>(key: string, as: "json" | WatchOptions<"json">): AsyncIterableIterator<A | null>
  /** Runs a function as if nothing else used the namespace meanwhile, and applies all of its writes or none. If it
   * throws, nothing is written. After a conflict, it runs again, up to 100 times, so it must have no other effects.
   *
   * It can have 1,000 reads, 1,000 writes and 1 MiB of keys and new values. After `unavailable`, it may have applied. */
  transaction<A>(run: (tx: Transaction) => A | Promise<A>): Promise<A>
}
