/** Reads messages without knowing their schemas, for handler scripts and the admin API. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Broadcast from "../membership/Broadcast.ts"
import type { Membership } from "../membership/Membership.ts"
import type { MemberId } from "../swim/Member.ts"

export interface Entry {
  readonly name: string
  readonly origin: MemberId
  readonly payload: Schema.Json
  readonly direct: boolean
}

/** The wildcard name in a subscription. */
export const anyName = ""

/** Whether the name is reserved for Shoal's own messages. Those messages may contain cluster keys, so the wildcard
 * never matches them. */
export const isReserved = (name: string): boolean => name.startsWith("shoal/") || name === "shoal-release"

export const nameRule = "a name must be 1 to 64 bytes long, and cannot be `shoal-release` or start with `shoal/`"

export const isValidName = (name: string): boolean =>
  name !== "" && new TextEncoder().encode(name).length <= 64 && !isReserved(name)

export const matches = (names: ReadonlyArray<string>, { direct, name }: Pick<Entry, "name" | "direct">): boolean =>
  names.includes(name) || (names.includes(anyName) && !direct && !isReserved(name))

const json = Broadcast.define({ name: "json", schema: Schema.Json })

export const named = (name: string): Broadcast.Broadcast<Schema.Json> => ({ ...json, name })

const undecoded: Broadcast.Broadcast<{ readonly name: string; readonly bytes: Uint8Array }> = {
  ...Broadcast.define({ name: "any", schema: Schema.Any }),
  name: anyName,
  decode: (bytes, name: string = "") => Result.succeed({ name, bytes })
}

/** Streams the messages that match `names`. All names share one subscription, so that messages with different names
 * stay in order. */
export const read = (
  { messages }: Pick<Membership["Service"], "messages">,
  names: ReadonlyArray<string>
): Stream.Stream<Entry, Broadcast.SlowReader> =>
  Stream.filterMap(messages(undecoded), ({ direct, origin, value: { bytes, name } }) => {
    if (!matches(names, { name, direct })) return Result.failVoid
    const decoded = json.decode(bytes)
    return Result.isSuccess(decoded)
      ? Result.succeed({ name, origin, payload: decoded.success, direct })
      : Result.failVoid
  })
