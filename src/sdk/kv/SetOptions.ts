/** Recognizes the options of Redis's `SET` in a call of a binding's `set`. Ignoring one would keep a key forever, or
 * overwrite a lock. PURE. */

type Values = ReadonlyArray<unknown>

/** Redis's options, in upper case. Its clients differ in the case that they use. */
const equivalents: ReadonlyMap<string, string> = new Map([
  ["EX", "{ expirationTtl: seconds }"],
  ["PX", "{ expirationTtl: milliseconds / 1000 }"],
  ["EXAT", "{ expiration: seconds }"],
  ["PXAT", "{ expiration: milliseconds / 1000 }"],
  ["KEEPTTL", "{ keepTtl: true }"],
  ["NX", `{ ifVersion: null }, which rejects with the code "condition-failed" if the key exists`],
  ["XX", "{ ifVersion }, with the version from getWithMetadata()"],
  ["IFEQ", "update(), whose function receives the current value"],
  ["IFNE", "update(), whose function receives the current value"],
  ["GET", "update(), whose function receives the current value"]
])

/** An option that is switched off, as in `{ NX: false }`, asks for nothing. */
const isSet = (value: unknown): boolean => value !== undefined && value !== null && value !== false

/** Whether the options also have the equivalent, as in code that serves both stores. */
const isCovered = (name: string, options: object): boolean => {
  const has = (own: string): boolean => isSet(Reflect.get(options, own))
  if (/^(?:EX|PX)(?:AT)?$/i.test(name)) return has("expirationTtl") || has("expiration")
  if (/^NX$/i.test(name)) return Reflect.get(options, "ifVersion") === null
  return /^XX$/i.test(name) && has("ifVersion")
}

/** Lists the names in an object of options. node-redis also has `{ condition: "NX", expiration: { type: "EX" } }`. */
const namesIn = (options: object): Values =>
  Object.entries(options).flatMap(([name, value]: [string, unknown]) => {
    // `{ EX: 0 }` asks for no lifetime, and `keepTTL` changes nothing for a key without one.
    const isAsked = /^IF/i.test(name) ? isSet(value) : Boolean(value)
    if (!isAsked || /^KEEPTTL$/i.test(name) || isCovered(name, options)) return []
    if (name === "condition") return isCovered(String(value), options) ? [] : [value]
    return name === "expiration" ? [Reflect.get(Object(value), "type") ?? value] : [name]
  })

const isObject = (value: unknown): value is object =>
  typeof value === "object" && value !== null && !Array.isArray(value)

/** Explains why `set` must reject the arguments after its value. The text has no key or value. */
export const findProblem = (rest: Values): string | undefined => {
  const [options] = rest
  const names = rest.flatMap((value, at) => at === 0 && isObject(value) ? namesIn(value) : value)
  const used = new Set(names.flatMap((name) => typeof name === "string" ? name.toUpperCase() : []))
  const advice = [...equivalents].filter(([name]) => used.has(name)).map(([name, use]) => `for ${name}, use ${use}`)
  if (advice.length > 0) return `set() does not take Redis's options: ${advice.join("; ")}`

  // Keyv passes a lifetime as a lone number, and enforces it itself. A falsy value, as from
  // `ttl && { expirationTtl: ttl }`, asks for nothing.
  const isLoneNumber = typeof options === "number" && !rest.slice(1).some(isSet)
  return !options || isObject(options) || isLoneNumber ? undefined : "the options of set() must be an object"
}
