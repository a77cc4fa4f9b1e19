/** Defines the kinds of values that the catalog replicates in addition to functions, such as rollout state. PURE.
 *
 * Each value is stored and sent as JSON text with a stamp. A node that does not recognize a value's kind keeps the
 * most recently written value. Invariants: R4 (every `merge` must be associative, commutative and idempotent). */
import { identity } from "effect/Function"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Link from "../../contract/protocol/Link.ts"
import * as Aliases from "./Aliases.ts"

/** Maximum length of an encoded value, in characters. */
export const maxLength = 32 * 1024

export const Name = Schema.String.check(Schema.isPattern(/^[a-z]{1,20}$/))

/** The stored and wire form of a value. */
export const Value = Schema.Struct({
  /** The stamp of the latest write merged into this value. */
  stamp: Aliases.Stamp,
  text: Schema.String.check(Schema.isMaxLength(maxLength))
})
export type Value = typeof Value.Type

/** The operations that the catalog performs on encoded values. */
export interface Known {
  readonly name: string
  /** Merges two different values. If the result is undefined, the most recently written value wins. */
  readonly merge: (a: string, b: string) => string | undefined
  /** Whether the value is final, which makes it eligible for eviction. */
  readonly isOver: (text: string) => boolean
  /** Returns the traffic split that a value defines. The split applies to the function with the same name as the
   * value. */
  readonly splitOf: (text: string) => Link.Split | undefined
  /** The name of the value that defines how traffic is split between nodes during an upgrade, and a function to read
   * that split. */
  readonly canaries: CanarySource<string> | undefined
  /** Converts a value to the form that gateways receive. Absent if gateways do not use this kind. */
  readonly toGateway?: ((text: string) => unknown) | undefined
  /** Lists the bundles that nodes must keep for as long as the value names them. */
  readonly bundlesOf?: ((text: string) => ReadonlyArray<string>) | undefined
}

interface CanarySource<A> {
  readonly name: string
  readonly of: (value: A) => Link.Canaries | undefined
}

export type Kinds = ReadonlyMap<string, Known>

export interface Kind<A> extends Known {
  readonly encode: (value: A) => string
  readonly decode: (text: string) => Option.Option<A>
}

export const make = <A, I>(options: {
  readonly name: string
  readonly schema: Schema.Codec<A, I>
  /** Converts a value that an earlier release wrote. See `stored/Values.ts`. */
  readonly upgrade?: (stored: A) => A
  /** Merges two different values. By default, the most recently written value wins. */
  readonly merge?: (a: A, b: A) => A
  readonly isOver?: (value: A) => boolean
  readonly splitOf?: (value: A) => Link.Split | undefined
  readonly canaries?: CanarySource<A>
  /** Sends values of this kind to every gateway's `ValueFeed`. The result must be plain data without secrets, or
   * undefined to withdraw the value. */
  readonly toGateway?: (value: A) => unknown
  readonly bundlesOf?: (value: A) => ReadonlyArray<string>
}): Kind<A> => {
  const { bundlesOf, canaries, isOver, merge, name, schema, splitOf, toGateway, upgrade = identity } = options
  const json = Schema.fromJsonString(schema)
  const decodeJson = Schema.decodeResult(json)
  const encodeJson = Schema.encodeResult(json)
  // Control loops read the same value several times a second.
  let last: { readonly text: string; readonly value: Option.Option<A> } | undefined
  const decode = (text: string): Option.Option<A> =>
    (last?.text === text ? last : last = { text, value: Result.getSuccess(Result.map(decodeJson(text), upgrade)) })
      .value
  const encode = (value: A): string => Result.getOrThrow(encodeJson(value))
  return {
    name,
    encode,
    decode,
    merge: (a, b) => {
      const one = decode(a)
      const other = decode(b)
      if (merge === undefined || Option.isNone(one) || Option.isNone(other)) return undefined
      const merged = merge(one.value, other.value)
      // Two texts can convert to equal values, and every node must then keep the same one.
      if (upgrade !== identity && encode(one.value) === encode(other.value)) return undefined
      return merged === one.value ? a : merged === other.value ? b : encode(merged)
    },
    isOver: (text) => isOver !== undefined && Option.exists(decode(text), isOver),
    splitOf: (text) => splitOf === undefined ? undefined : Option.getOrUndefined(Option.map(decode(text), splitOf)),
    toGateway: toGateway && ((text) => Option.getOrUndefined(Option.map(decode(text), toGateway))),
    bundlesOf: bundlesOf && ((text) => Option.toArray(decode(text)).flatMap(bundlesOf)),
    canaries: canaries && {
      name: canaries.name,
      of: (text) => Option.getOrUndefined(Option.map(decode(text), canaries.of))
    }
  }
}

/** Picks the later write, breaking ties by comparing the text. */
const later = (a: Value, b: Value): Value => {
  const order = Aliases.compareStamps(a.stamp, b.stamp)
  return order > 0 || (order === 0 && a.text >= b.text) ? a : b
}

export const merge = (kind: Known | undefined, a: Value | undefined, b: Value | undefined): Value | undefined => {
  if (a === undefined || b === undefined) return a ?? b
  const last = later(a, b)
  const text = a.text === b.text ? a.text : kind?.merge(a.text, b.text)
  return text === undefined || text === last.text ? last : { ...last, text }
}
