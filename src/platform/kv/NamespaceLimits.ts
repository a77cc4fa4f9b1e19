/** Reads and sets the size limits of namespaces, which the store keeps in a namespace of its own. */
import * as Effect from "effect/Effect"
import * as KvLink from "../../contract/protocol/KvLink.ts"
import type { Kv } from "./Kv.ts"
import * as Paths from "./Paths.ts"

/** Maps each namespace that has a limit to its bytes. Does not create the store. */
export const list = Effect.fnUntraced(function*(
  kv: Kv["Service"]
): Effect.fn.Return<ReadonlyMap<string, number>, KvLink.Failure> {
  const found = new Map<string, number>()
  if (!(yield* kv.exists)) return found

  let after: string | undefined
  do {
    const page = yield* kv.run({ _tag: "List", namespace: Paths.limits, prefix: "", after, limit: KvLink.maxPageSize })
    if (page._tag === "Failure") return yield* Effect.fail(page)
    if (page._tag !== "Page") break
    for (const { key, metadata } of page.keys) found.set(key, Number(metadata))
    after = page.next
  } while (after !== undefined)
  return found
})

/** Removes the limit if `maxBytes` is undefined, which does not create the store. */
export const set = Effect.fnUntraced(function*(kv: Kv["Service"], namespace: string, maxBytes: number | undefined) {
  if (maxBytes === undefined && !(yield* kv.exists)) return

  const target = { namespace: Paths.limits, key: namespace }
  const result = yield* kv.run(
    maxBytes === undefined
      ? { _tag: "Delete", ...target }
      : { _tag: "Put", ...target, value: new Uint8Array(), metadata: String(maxBytes) }
  )
  if (result._tag === "Failure") return yield* Effect.fail(result)
})
