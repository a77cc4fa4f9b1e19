/** Declares the options of a binding's methods, and rejects any other argument before the method runs. */
import * as KnownOptions from "../KnownOptions.ts"
import { KvError } from "./KvError.ts"
import type * as Namespace from "./Namespace.ts"

type Name = keyof Namespace.Binding
type Values = ReadonlyArray<unknown>
type Known<A> = KnownOptions.KnownOptions<A>
export type Methods = Readonly<Record<Name, (...values: never) => Promise<unknown>>>

interface Signature {
  /** The index of the options, which are the last parameter. */
  readonly at: number
  readonly options: KnownOptions.KnownOptions
  /** Converts a short form of the options to an object. */
  readonly expand?: (given: unknown) => unknown
}

const { flag, text, unchecked } = KnownOptions

export const lifetime: Known<Namespace.Lifetime> = { expirationTtl: unchecked, expiration: unchecked }
export const update: Known<Namespace.UpdateOptions> = { ...lifetime, keepTtl: flag }
export const read: Known<Namespace.Format<never>> = { type: unchecked, cacheTtl: unchecked, consistent: flag }

const conditions: Known<Namespace.DeleteOptions> = { ifVersion: unchecked, idempotencyKey: unchecked }
const put: Known<Namespace.PutOptions & { ttl: unknown }> = {
  ...update,
  ...conditions,
  metadata: unchecked,
  // unstorage's driver for Workers KV translates its own option, and then passes both.
  ttl: {
    accepts: (value, options) => !value || Boolean(Reflect.get(options, "expirationTtl")),
    expected: "replaced by { expirationTtl: seconds }",
    isUnlisted: true
  }
}
const touch: Known<Namespace.TouchOptions> = { ...lifetime, ...conditions }
const increment: Known<Namespace.IncrementOptions> = { ...lifetime, idempotencyKey: unchecked }
const list: Known<Namespace.ListOptions> = {
  prefix: unchecked,
  limit: unchecked,
  cursor: unchecked,
  consistent: flag,
  after: text,
  reverse: flag,
  values: { accepts: (value) => value === "text" || value === "json", expected: `"text" or "json"` }
}

export const expandFormat = (given: unknown): unknown => typeof given === "string" ? { type: given } : given

/** Keyv passes a lifetime in milliseconds, and 0 for none. */
const expandLifetime = (given: unknown): unknown =>
  typeof given === "number" && given !== 0 ? { expirationTtl: given / 1000 } : given

const signatures: Readonly<Record<Name, Signature>> = {
  get: { at: 1, options: read, expand: expandFormat },
  getWithMetadata: { at: 1, options: read, expand: expandFormat },
  set: { at: 2, options: put, expand: expandLifetime },
  put: { at: 2, options: put },
  touch: { at: 1, options: touch },
  update: { at: 2, options: update },
  delete: { at: 1, options: conditions },
  increment: { at: 2, options: increment },
  list: { at: 0, options: list }
}

/** Returns the options among a method's last arguments. Throws `KvError` unless it understands all of them. */
export const toOptions = <A>(method: string, known: Known<A>, rest: Values): Partial<A> => {
  const problem = KnownOptions.findProblem(method, known, rest)
  if (problem !== undefined) throw new KvError("invalid", problem)
  return rest[0] || {}
}

const wrap = (name: Name, method: Methods[Name]) => {
  const { at, expand = (given) => given, options: known } = signatures[name]
  return (...values: Values): Promise<unknown> => {
    if (values.length <= at) return Reflect.apply(method, undefined, values)

    const options = expand(values[at])
    const problem = KnownOptions.findProblem(`${name}()`, known, [options, ...values.slice(at + 1)])
    if (problem !== undefined) return Promise.reject(new KvError("invalid", problem))
    return Reflect.apply(method, undefined, [...values.slice(0, at), options || undefined])
  }
}

/** Wraps a binding's methods, so that they reject the arguments that they do not understand. */
export const check = (methods: Methods): Namespace.Binding => {
  const names = Object.keys(signatures) as ReadonlyArray<Name>
  const checked: Partial<Record<Name, unknown>> = {}
  for (const name of names) {
    // Programs that trace or memoize a method read its name and its number of parameters.
    const shape = { name: { value: name }, length: { value: methods[name].length } }
    checked[name] = Object.defineProperties(wrap(name, methods[name]), shape)
  }
  return checked as Namespace.Binding
}
