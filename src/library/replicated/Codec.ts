/** Converts between an application's values and the JSON that members store. */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { Entry } from "./Entries.ts"
import { summary } from "./Holder.ts"

const isStruct = (json: unknown): json is Readonly<Record<string, unknown>> =>
  Predicate.isObject(json) && !Array.isArray(json)

/** Copies into `next` the fields that `stored` has and `known` lacks. An array's elements keep theirs only if they are otherwise
 * unchanged, because nothing tells a changed element from a new one. */
const graft = (stored: unknown, known: unknown, next: unknown): unknown => {
  if (Array.isArray(stored) && Array.isArray(known) && Array.isArray(next)) {
    const unmatched = Map.groupBy([...known.keys()].reverse(), (at) => JSON.stringify(known[at]))
    return next.map((element: unknown) => {
      const at = unmatched.get(JSON.stringify(element))?.pop()
      return at === undefined ? element : graft(stored[at], known[at], element)
    })
  }
  if (!isStruct(stored) || !isStruct(known) || !isStruct(next) || known["_tag"] !== next["_tag"]) return next
  return Object.fromEntries([
    ...Object.entries(next).map(([field, value]) =>
      [field, Object.hasOwn(known, field) ? graft(stored[field], known[field], value) : value] as const
    ),
    ...Object.entries(stored).filter(([field]) => !Object.hasOwn(known, field) && !Object.hasOwn(next, field))
  ])
}

/** A schema that is asynchronous throws here, and so cannot keep unknown fields. */
const attempt = (run: () => Result.Result<string, unknown>): string | undefined =>
  Result.getOrUndefined(Result.flatMap(Result.try(run), (result) => result))

export class Codec<A> {
  readonly encode: (value: A) => Effect.Effect<string, string>
  readonly encodeNow: (value: A) => Result.Result<string, string>
  private readonly parse: (text: string) => Effect.Effect<A, Schema.SchemaError>
  private readonly parseNow: (text: string) => Result.Result<A, unknown>

  constructor(schema: Schema.Codec<A, unknown>) {
    const json = Schema.fromJsonString(Schema.toCodecJson(schema))
    const encode = Schema.encodeEffect(json)
    const encodeNow = Schema.encodeResult(json)
    this.encode = (value) => Effect.mapError(encode(value), ({ message }) => summary(message))
    this.encodeNow = (value) => Result.mapError(encodeNow(value), ({ message }) => summary(message))
    this.parse = Schema.decodeEffect(json)
    this.parseNow = Schema.decodeResult(json)
  }

  /** Fails with the reason. */
  decodeText(text: string): Effect.Effect<A, string> {
    return Effect.catchDefect(
      Effect.mapError(Effect.suspend(() => this.parse(text)), ({ message }) => summary(message)),
      (defect) => Effect.fail(summary(String(defect)))
    )
  }

  /** The entry's value, if this codec has decoded it. */
  cached({ decoded }: Entry): { readonly value: A } | undefined {
    return decoded?.codec === this ? decoded as { readonly value: A } : undefined
  }

  /** Decodes an entry that has a value, once. */
  decode(entry: Entry): Effect.Effect<A, string> {
    const known = this.cached(entry)
    if (known !== undefined) return Effect.succeed(known.value)
    return Effect.map(
      this.decodeText(entry.text ?? ""),
      (value) => (this.cached(entry) ?? (entry.decoded = { value, codec: this })).value
    )
  }

  /** Returns the function that carries the fields that this schema does not know, which another release wrote, from
   * `stored` over to the text that replaces it. `value` is the decoded `stored`. Returns undefined if there are none. */
  unknownFields(stored: string, value: A): ((next: string) => string) | undefined {
    const known = attempt(() => this.encodeNow(value))
    if (known === undefined || known === stored) return undefined
    const meaningOf = (text: string) => attempt(() => Result.flatMap(this.parseNow(text), this.encodeNow))
    return (next) => {
      // An unchanged value keeps its text, so that a read does not turn into a write.
      if (next === known) return stored
      const grafted = JSON.stringify(graft(JSON.parse(stored), JSON.parse(known), JSON.parse(next)))
      // The extra fields must not change what this schema reads, as they could by selecting another member of a union.
      const meaning = meaningOf(grafted)
      return meaning !== undefined && meaning === meaningOf(next) ? grafted : next
    }
  }
}
