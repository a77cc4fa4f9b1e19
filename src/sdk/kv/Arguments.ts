/** Reports the arguments that a binding's methods do not understand.
 *
 * Invariants: M5 (a binding's warnings are bounded). A warning names methods and options, but no key or value. */
import { warningPrefix } from "../../contract/protocol/LogLines.ts"
import { KvError } from "./KvError.ts"
import type * as Namespace from "./Namespace.ts"
import * as SetOptions from "./SetOptions.ts"

type Name = keyof Namespace.Binding
type Values = ReadonlyArray<unknown>
export type Methods = Readonly<Record<Name, (...values: never) => Promise<unknown>>>

/** Whether a method takes notice of an option's value. It may still reject the value. */
type Understands = (value: unknown) => boolean
type Options<A> = Readonly<Record<keyof A, Understands>>

interface Signature {
  /** The index of the options, which are the last parameter. */
  readonly at: number
  readonly options: Readonly<Record<string, Understands>>
  /** Whether a string in place of the options is a format. Any other value that is not an object is ignored. */
  readonly takesFormat?: true
  /** Explains why the arguments from the options onward must not be ignored. */
  readonly findProblem?: (rest: Values) => string | undefined
}

const maxWarnings = 64

const always: Understands = () => true

const lifetime: Options<Namespace.Lifetime> = { expirationTtl: always, expiration: always }
const conditions: Options<Namespace.DeleteOptions> = { ifVersion: always, idempotencyKey: always }
const update: Options<Namespace.UpdateOptions> = { ...lifetime, keepTtl: (value) => typeof value === "boolean" }
const put: Options<Namespace.PutOptions> = { ...update, ...conditions, metadata: always }
const touch: Options<Namespace.TouchOptions> = { ...lifetime, ...conditions }
const increment: Options<Namespace.IncrementOptions> = { ...lifetime, idempotencyKey: always }
const list: Options<Namespace.ListOptions> = {
  prefix: always,
  limit: always,
  cursor: always,
  consistent: always,
  after: (value) => value === null || typeof value === "string",
  reverse: (value) => typeof value === "boolean",
  values: (value) => value === "text" || value === "json"
}
const read: Options<Namespace.Format<never>> = { type: always, cacheTtl: always, consistent: always }

const signatures: Readonly<Record<Name, Signature>> = {
  get: { at: 1, options: read, takesFormat: true },
  getWithMetadata: { at: 1, options: read, takesFormat: true },
  set: { at: 2, options: put, findProblem: SetOptions.findProblem },
  put: { at: 2, options: put },
  touch: { at: 1, options: touch },
  update: { at: 2, options: update },
  delete: { at: 1, options: conditions },
  increment: { at: 2, options: increment },
  list: { at: 0, options: list }
}

/** An object that was passed by mistake may have data for names. */
const describeOption = (name: string): string =>
  /^[a-z_]{1,32}$/i.test(name) ? `the option "${name}"` : "an unknown option"

const findIgnored = ({ at, options: known, takesFormat }: Signature, values: Values): ReadonlyArray<string> => {
  const ignored: Array<string> = []
  const hasMore = values.length > at + 1 && values.slice(at + 1).some((value) => value !== undefined)
  if (hasMore) ignored.push("arguments after its options")

  const options = values[at]
  if (options === undefined || options === null) return ignored
  if (Object.prototype.toString.call(options) !== "[object Object]") {
    return takesFormat === true && typeof options === "string"
      ? ignored
      : [...ignored, "options that are not an object"]
  }

  for (const name of Object.keys(options)) {
    const value: unknown = Reflect.get(options, name)
    if (value === undefined) continue
    if (!Object.hasOwn(known, name)) ignored.push(describeOption(name))
    else if (known[name]?.(value) !== true) ignored.push(`this value of "${name}"`)
  }
  return ignored
}

/** Wraps one binding's methods, so that they warn once about each argument that they ignore. */
export const check = (methods: Methods): Namespace.Binding => {
  const warned = new Set<string>()
  const warn = (text: string): void => {
    if (warned.has(text) || warned.size >= maxWarnings) return
    warned.add(text)
    console.warn(warningPrefix + text)
  }

  const wrap = (name: Name, method: Methods[Name], signature: Signature) => (...values: Values): Promise<unknown> => {
    const ignored = findIgnored(signature, values)
    const problem = signature.findProblem?.(values.slice(signature.at))
    if (problem === undefined && ignored.length === 0) return Reflect.apply(method, undefined, values)

    const usage = `Its options are { ${Object.keys(signature.options).join(", ")} }`
    if (problem !== undefined) return Promise.reject(new KvError("invalid", `${problem}. ${usage}`))

    // A call that fails has ignored nothing, and its error says more.
    const pending: Promise<unknown> = Reflect.apply(method, undefined, values)
    return pending.then((result) => {
      for (const subject of ignored) warn(`a KV ${name}() ignores ${subject}. ${usage}`)
      return result
    })
  }

  const names = Object.keys(signatures) as ReadonlyArray<Name>
  const checked: Partial<Record<Name, unknown>> = {}
  for (const name of names) {
    // Programs that trace or memoize a method read its name and its number of parameters.
    const shape = { name: { value: name }, length: { value: methods[name].length } }
    checked[name] = Object.defineProperties(wrap(name, methods[name], signatures[name]), shape)
  }
  return checked as Namespace.Binding
}
