/** Reads the namespaces' sizes and limits for the admin routes. */
import * as Effect from "effect/Effect"
import * as Grant from "../functions/protocol/Grant.ts"
import * as KvLink from "../functions/protocol/KvLink.ts"
import type { Kv } from "../kv/Kv.ts"
import * as Paths from "../kv/Paths.ts"

interface Size {
  readonly name: string
  readonly bytes: number
}

const maxLargest = 3

/** Lists the largest of the namespaces that a token may see. */
export const largest = (
  kv: Kv["Service"],
  grant: Grant.Grant | undefined
): Effect.Effect<ReadonlyArray<Size>, KvLink.Failure> =>
  Effect.map(kv.namespaces, (all) =>
    all.map(({ bytes, namespace }) => ({ name: namespace, bytes }))
      .filter(({ name }) => Grant.covers(grant, "namespaces", name))
      .sort((a, b) => b.bytes - a.bytes)
      .slice(0, maxLargest))

/** Maps each namespace that has a limit to its bytes. Does not create the store. */
export const limits = Effect.fnUntraced(function*(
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
