/** Reads the namespaces' sizes for the admin routes. */
import * as Effect from "effect/Effect"
import * as Grant from "../../contract/protocol/Grant.ts"
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import type { Kv } from "../kv/Kv.ts"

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
