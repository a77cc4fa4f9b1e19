/** The key-value operations that a database needs. A failure throws `KvError`. */
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import type { Run } from "../../../sdk/kv/Client.ts"
import * as Commits from "../../../sdk/kv/Commits.ts"
import * as Operations from "../../../sdk/kv/Operations.ts"
import { noValue } from "../../../sdk/kv/Wire.ts"
import { keys } from "../../../sdk/sql/Format.ts"

export interface Reader {
  readonly get: (key: string) => Promise<{ readonly value: Buffer; readonly version: string } | undefined>
}

export interface Change {
  /** The version that `head` must have. */
  readonly version: string | null
  readonly puts?: ReadonlyArray<readonly [key: string, value: Uint8Array]>
  readonly deletes?: ReadonlyArray<string>
  /** See `KvLink.Commit`. */
  readonly usesReserve: boolean
}

export interface Store extends Reader {
  readonly list: (prefix: string, after: string | undefined) => Promise<KvLink.Page>
  /** Returns the version of the written keys. */
  readonly commit: (change: Change) => Promise<string>
}

export const make = (run: Run, namespace: string): Store => ({
  get: async (key) => {
    const result = await run({ _tag: "Get", namespace, key, maxBytes: Operations.smallBytes }, noValue)
    if (result._tag === "Missing") return undefined
    if (result._tag !== "Found") return Operations.reject(result)
    const { buffer, byteOffset, length } = result.value
    return { value: Buffer.from(buffer, byteOffset, length), version: result.version }
  },
  list: async (prefix, after) => {
    const result = await run({ _tag: "List", namespace, prefix, after, limit: KvLink.maxPageSize }, noValue)
    return result._tag === "Page" ? result : Operations.reject(result)
  },
  commit: async ({ deletes = [], puts = [], usesReserve, version }) => {
    const writes: ReadonlyArray<KvLink.Change> = [
      ...deletes.map((key) => ({ _tag: "Delete", namespace, key } as const)),
      ...puts.map(([key, value]) => ({ _tag: "Put", namespace, key, value } as const))
    ]
    const body = Commits.encode({ checks: [{ key: keys.head, version }], writes })
    const result = await run({ _tag: "Commit", namespace, usesReserve }, body)
    return result._tag === "Written" ? result.version : Operations.reject(result)
  }
})
