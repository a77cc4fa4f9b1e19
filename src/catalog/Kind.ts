/** What the catalog keeps beside functions: values of any kind that has a schema and a merge. PURE.
 *
 * Job: a value travels and lies on disk as the JSON of its kind, with the stamp of the write that made it. Every node keeps what
 * it gets, also values of a kind that it does not know, as another release has one: of those the later write counts.
 * Boundary: stamps, copies, comparisons and what a new master asks the others are the same for functions and values, and belong to
 * the catalog. Who may write what is decided by the owner of the kind.
 * Invariants: R4 (a `merge` is associative, commutative and idempotent, so that nodes agree in whatever order they learn). */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Link from "../functions/protocol/Link.ts"
import * as Aliases from "./Aliases.ts"

/** Characters of one value. */
export const maxLength = 32 * 1024

export const Name = Schema.String.check(Schema.isPattern(/^[a-z]{1,20}$/))

/** A value as it is kept and sent. */
export const Value = Schema.Struct({
  /** the highest write that is in it */
  stamp: Aliases.Stamp,
  text: Schema.String.check(Schema.isMaxLength(maxLength))
})
export type Value = typeof Value.Type

/** What the catalog needs of a kind whose values it does not read. */
export interface Known {
  readonly name: string
  /** of two different texts */
  readonly merge: (a: string, b: string) => string | undefined
  /** Nothing will follow: it may be forgotten when there are very many. */
  readonly isOver: (text: string) => boolean
  /** How it divides the calls of the function of its name. */
  readonly splitOf: (text: string) => Link.Split | undefined
  /** The name of the one value that divides all calls between two releases of Shoal, and how it does. */
  readonly canaries: Dividing<string> | undefined
}

interface Dividing<A> {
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
  /** Without it the later write counts. */
  readonly merge?: (a: A, b: A) => A
  readonly isOver?: (value: A) => boolean
  readonly splitOf?: (value: A) => Link.Split | undefined
  readonly canaries?: Dividing<A>
}): Kind<A> => {
  const { canaries, isOver, merge, name, schema, splitOf } = options
  const json = Schema.fromJsonString(schema)
  const decodeJson = Schema.decodeResult(json)
  const encodeJson = Schema.encodeResult(json)
  const decode = (text: string): Option.Option<A> => Result.getSuccess(decodeJson(text))
  const encode = (value: A): string => Result.getOrThrow(encodeJson(value))
  return {
    name,
    encode,
    decode,
    merge: (a, b) => {
      const [one, other] = [decode(a), decode(b)]
      if (merge === undefined || Option.isNone(one) || Option.isNone(other)) return undefined
      const merged = merge(one.value, other.value)
      return merged === one.value ? a : merged === other.value ? b : encode(merged)
    },
    isOver: (text) => isOver !== undefined && Option.exists(decode(text), isOver),
    splitOf: (text) => splitOf === undefined ? undefined : Option.getOrUndefined(Option.map(decode(text), splitOf)),
    canaries: canaries && {
      name: canaries.name,
      of: (text) => Option.getOrUndefined(Option.map(decode(text), canaries.of))
    }
  }
}

/** The later of two writes; of one write, the greater text. */
const later = (a: Value, b: Value): Value => {
  const order = Aliases.compareStamps(a.stamp, b.stamp)
  return order > 0 || (order === 0 && a.text >= b.text) ? a : b
}

/** What two nodes know of one value, together. */
export const merge = (kind: Known | undefined, a: Value | undefined, b: Value | undefined): Value | undefined => {
  if (a === undefined || b === undefined) return a ?? b
  const last = later(a, b)
  const text = a.text === b.text ? a.text : kind?.merge(a.text, b.text)
  return text === undefined || text === last.text ? last : { ...last, text }
}
