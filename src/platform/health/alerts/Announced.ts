/** The announced problems, as the catalog stores them for the next master. PURE.
 *
 * A record has room for few entries, so the others are stored as hashes. The key of an entry without a subject is
 * a hash of its remedy. Both kinds are matched with the problems that they stand for. */
import * as Hash from "effect/Hash"
import * as Schema from "effect/Schema"
import * as TextHash from "../../../library/swim/TextHash.ts"
import * as Kind from "../../catalog/Kind.ts"
import * as Check from "../doctor/Check.ts"

const Source = Schema.Union([
  Schema.TaggedStruct("Cluster", {}),
  Schema.TaggedStruct("Function", {}),
  Schema.TaggedStruct("Node", { id: Schema.String })
])
export type Source = typeof Source.Type

export const Announced = Schema.Struct({
  key: Schema.String,
  check: Schema.String,
  text: Schema.String,
  source: Source,
  subject: Schema.optionalKey(Schema.String),
  /** Present if it differs from the subject. */
  function: Schema.optionalKey(Schema.String),
  version: Schema.optionalKey(Schema.String),
  isWarning: Schema.optionalKey(Schema.Boolean),
  /** The hashed keys of the check's other problems, separated by spaces. */
  hashes: Schema.optionalKey(Schema.String)
})
export type Announced = typeof Announced.Type

const maxText = 160
/** The space for whole entries. The hashes of `maxEntries` take 18 KB more. */
const maxWholeLength = 6000
export const maxEntries = 2200

const hashOf = (key: string): string => key.startsWith("#") ? key.slice(1) : TextHash.hash(key).toString(36)

/** Returns the key of a problem that has no subject. */
export const remedyKeyOf = ({ check, node, remedy }: Check.Problem): string => {
  const source = check === "calls" || check === "functions" ? "Function" : node ?? "Cluster"
  return `${check} ${Hash.string(`${source} ${remedy}`).toString(36)}`
}

export const keyOf = (problem: Check.Problem): string =>
  problem.subject === undefined
    ? remedyKeyOf(problem)
    : `${problem.isWarning === true ? "warning" : "failure"} ${Check.identityOf(problem)}`

export const of = (problem: Check.Problem): Announced => {
  const { check, isWarning, node, subject, version } = problem
  return {
    key: keyOf(problem),
    check,
    text: Check.describe(problem),
    source: Check.isAboutFunction(problem)
      ? { _tag: "Function" }
      : node === undefined
      ? { _tag: "Cluster" }
      : { _tag: "Node", id: node },
    ...subject !== undefined && { subject },
    ...problem.function !== undefined && problem.function !== subject && { function: problem.function },
    ...version !== undefined && { version },
    ...isWarning === true && { isWarning }
  }
}

export const pack = (all: ReadonlyArray<Announced>): ReadonlyArray<Announced> => {
  const whole: Array<Announced> = []
  const rest: Array<Announced> = []
  let length = 0
  // Each check gets an entry before any gets a second one.
  const ranked = [...Map.groupBy(all, ({ check }) => check).values()].flatMap((group) => [...group.entries()])
  for (const [, each] of ranked.sort(([a], [b]) => a - b)) {
    const entry = { ...each, text: each.text.slice(0, maxText) }
    length += each.key.startsWith("#") ? 0 : JSON.stringify(entry).length
    if (each.key.startsWith("#") || length > maxWholeLength) rest.push(entry)
    else whole.push(entry)
  }
  const hashed = Map.groupBy(rest, ({ check, isWarning }) => `${check} ${isWarning === true}`).values().flatMap((
    group
  ) =>
    group.slice(0, 1).map(({ check, isWarning }): Announced => ({
      key: `${check} ${isWarning === true ? "warnings" : "failures"}`,
      check,
      text: `${group.length} more`,
      source: { _tag: "Cluster" },
      ...isWarning === true && { isWarning },
      hashes: group.map(({ key }) => hashOf(key)).join(" ")
    }))
  )
  return [...whole, ...hashed]
}

export const unpack = (stored: ReadonlyArray<Announced>): ReadonlyArray<Announced> =>
  stored.flatMap(({ hashes, ...entry }) =>
    hashes?.split(" ").map((hash) => ({ ...entry, key: `#${hash}`, text: "one of many problems" })) ?? [entry]
  )

export const hashedKeyOf = (key: string): string => `#${hashOf(key)}`

const names = (text: string, subject: string): boolean => text.split(/[\s,;:()]+/).includes(subject)

/** Selects the problems that an entry without a subject has announced. One such entry could list several subjects. */
export const findCovered = (entry: Announced, problems: ReadonlyArray<Check.Problem>): ReadonlyArray<Check.Problem> => {
  const { check, key, source, text } = entry
  const candidates = problems.filter((each) =>
    each.check === check && each.isWarning !== true &&
    (source._tag === "Node" ? each.node === source.id : each.node === undefined || Check.isAboutFunction(each))
  )
  const isOpenEnded = /\b\d+ more\b/.test(text) || (source._tag === "Cluster" && text.length >= maxText)
  if (isOpenEnded) return candidates
  const named = candidates.filter(({ subject = "" }) => names(text.replace(/^\S+: /, ""), subject.split(" ")[0] ?? ""))
  const alike = candidates.filter((each) => remedyKeyOf(each) === key)
  if (named.length === 0) return alike
  // A function's dead jobs and its late ones have different remedies.
  return check === "jobs" ? named.filter((each) => alike.includes(each)) : named
}

/** The latest write wins. */
export const kind = Kind.make({ name: "incidents", schema: Schema.Array(Announced) })
