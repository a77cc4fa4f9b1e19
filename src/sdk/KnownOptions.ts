/** Finds the arguments that a method does not understand. Plain JavaScript passes options without a type check, and an
 * ignored option can list every user's keys, overwrite a lock or run a job too early. PURE.
 *
 * A message names methods and options, but no key or value. */

type Values = ReadonlyArray<unknown>

export interface Rule {
  readonly accepts: (value: unknown, options: object) => boolean
  /** Completes the sentence "The option must be …". */
  readonly expected: string
  /** Leaves the option out of messages that list a method's options. */
  readonly isUnlisted?: true
}

/** A rule for each option of the type `A`. */
export type KnownOptions<A = Record<string, unknown>> = Readonly<Record<keyof A, Rule>>

/** For an option whose value the method checks itself. */
export const unchecked: Rule = { accepts: () => true, expected: "" }

export const flag: Rule = { accepts: (value) => typeof value === "boolean", expected: "true or false" }

export const text: Rule = { accepts: (value) => value === null || typeof value === "string", expected: "a string" }

/** The names that other stores and queues use, and the option that replaces each, with its value. */
const equivalents: ReadonlyArray<readonly [foreign: RegExp, own: string, value: string]> = [
  [/^(?:ex|ttl|timeToLive|expiresIn|maxAge)$/i, "expirationTtl", "seconds"],
  [/^(?:px|expireIn)$/i, "expirationTtl", "milliseconds / 1000"],
  [/^(?:exat|expires|expiresAt)$/i, "expiration", "seconds"],
  [/^pxat$/i, "expiration", "milliseconds / 1000"],
  [/^(?:ex|px|ttl|expirationTtl|expiration|expires?In|maxAge)$/i, "timeToLive", "duration"],
  [/^(?:nx|ifNotExists|onlyIfNew)$/i, "ifVersion", "null"],
  [/^(?:xx|ifeq|ifMatch|version|condition)$/i, "ifVersion", "version"],
  [/^(?:start|startAfter)$/i, "after", "key"],
  [/^(?:delaySeconds|delayMs|runAt|startAfter)$/i, "delay", "duration"],
  [/^(?:id|key|jobId|deduplicationId)$/i, "idempotencyKey", "text"]
]

export const isPlain = (value: unknown): value is object => Object.prototype.toString.call(value) === "[object Object]"

const listed = (known: KnownOptions): ReadonlyArray<string> =>
  Object.keys(known).filter((name) => known[name]?.isUnlisted !== true)

const findEquivalent = (name: unknown, known: KnownOptions): string | undefined => {
  if (typeof name !== "string") return undefined

  const spelling = name.replaceAll("_", "").toLowerCase()
  const respelled = listed(known).find((own) => own.toLowerCase() === spelling)
  if (respelled !== undefined) return `for ${name}, use { ${respelled} }`

  const [, own, value] = equivalents.find(([foreign, own]) => foreign.test(name) && Object.hasOwn(known, own)) ?? []
  return own && `for ${name}, use { ${own}: ${value} }`
}

/** `names` are the arguments that may be the name of an option. */
const explain = (problem: string, known: KnownOptions, names: Values): string => {
  const advice = names.flatMap((name) => findEquivalent(name, known) ?? []).join("; ")
  return `${problem}${advice && `: ${advice}`}. Its options are { ${listed(known).join(", ")} }`
}

/** Explains why a method must reject its arguments from the options onward, or returns undefined if it understands them.
 * An undefined option is absent. So are falsy options, as from `ttl && { expirationTtl: ttl }`. */
export const findProblem = (method: string, known: KnownOptions, rest: Values): string | undefined => {
  const [options] = rest
  const hasMore = rest.some((value, at) => at > 0 && value !== undefined)
  if (!options && !hasMore) return undefined

  const given = isPlain(options) ? Object.entries(options).filter(([, value]) => value !== undefined) : []
  const isMisshapen = hasMore || !isPlain(options)
  if (Object.keys(known).length === 0) return isMisshapen || given.length > 0 ? `${method} takes no options` : undefined
  // Redis's clients take options as a list, such as `"EX", 60`.
  if (isMisshapen) {
    return explain(`${method} takes its options as one object, after its other arguments`, known, rest.flat())
  }

  for (const [name, value] of given) {
    const rule = Object.hasOwn(known, name) ? known[name] : undefined
    if (rule?.accepts(value, options) === true) continue
    if (rule !== undefined) return `the option "${name}" of ${method} must be ${rule.expected}`

    // An object that was passed by mistake may have data for names.
    const problem = /^[a-z_]{1,32}$/i.test(name) ? `has no option "${name}"` : "was given an unknown option"
    return explain(`${method} ${problem}`, known, [name])
  }
  return undefined
}
