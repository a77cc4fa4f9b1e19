/** Compares and edits the limits and options of a version, without knowing the individual settings. PURE. */
import * as Predicate from "effect/Predicate"
import * as Struct from "effect/Struct"
import * as Manifest from "../../contract/Manifest.ts"
import * as Options from "../../contract/options/Options.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import * as Publication from "../../contract/Publication.ts"
import * as Versions from "../stored/Versions.ts"

type Tree = Readonly<Record<string, unknown>>
type Settings = Pick<Manifest.Manifest, "limits" | "options">

export const defaultsOf = ({ options }: Settings): Manifest.Limits =>
  options?.runtime === "process" ? { ...Manifest.defaults, memoryMb: Manifest.processMemoryMb } : Manifest.defaults

/** Returns the limits that differ from their defaults, in the form that a deploy would set them. */
export const explicitLimits = (version: Settings): Tree => Versions.toGiven(version.limits, defaultsOf(version))

/** Returns the options that are settings, as opposed to secret references and properties of the code. */
export const explicitOptions = ({ options = {} }: Settings): Tree =>
  Struct.omit(options, ["keptEnv", "project", "runtime", "secrets", "static", "workerd"])

const format = (value: unknown): string => JSON.stringify(Options.canonical(value))

const findMissing = (before: unknown, after: unknown, path: string): ReadonlyArray<string> => {
  if (after === undefined) return [`${path} (was ${format(before)})`]
  if (Array.isArray(before) && Array.isArray(after)) {
    const kept = new Set(after.map(format))
    return before.filter((item) => !kept.has(format(item))).map((item) => `${format(item)} from ${path}`)
  }
  if (!Predicate.isObject(before) || !Predicate.isObject(after)) return []
  return Object.keys(before).flatMap((key) =>
    findMissing(before[key], Object.hasOwn(after, key) ? after[key] : undefined, path === "" ? key : `${path}.${key}`)
  )
}

/** Describes each setting of `before` that `after` removes or resets to its default. */
export const lost = (before: Settings, after: Settings): ReadonlyArray<string> => {
  const limits: Tree = after.limits
  const unchanged = Object.entries(before.limits).filter(([name, value]) => limits[name] === value)
  // A deploy carries over the volumes, and the CLI generates the other values.
  const declared = Struct.omit(explicitOptions(before), [
    "volumes",
    "hashedAssets",
    ...before.options?.staticDirectory?.endsWith(Publication.directory) === true ? ["staticDirectory"] : [],
    ...before.options?.health === WorkerdLink.healthPath ? ["health"] : []
  ])
  // A renamed binding still has its namespace.
  const renamed = Object.entries(before.options?.kv ?? {}).filter(([binding, to]) =>
    Object.values(after.options?.kv ?? {}).includes(to === true ? `./${binding}` : to)
  )
  const kept = renamed.length === 0 ? {} : { kv: { ...Object.fromEntries(renamed), ...after.options?.kv } }
  return findMissing(
    { ...explicitLimits(before), ...declared },
    { ...Object.fromEntries(unchanged), ...explicitLimits(after), ...explicitOptions(after), ...kept },
    ""
  )
}

/** Merges objects recursively. Any other value in `changes` replaces the existing one. */
export const merge = (tree: Tree, changes: Tree): Tree => ({
  ...tree,
  ...Object.fromEntries(
    Object.entries(changes).map(([key, value]) => {
      const existing = tree[key]
      return [key, Predicate.isObject(existing) && Predicate.isObject(value) ? merge(existing, value) : value]
    })
  )
})

/** Removes a dotted path, and any object that this leaves empty. Returns undefined if the path does not exist. */
export const remove = (tree: Tree, path: string): Tree | undefined => {
  const [key = "", ...rest] = path.split(".")
  if (!Object.hasOwn(tree, key)) return undefined
  const { [key]: value, ...others } = tree
  if (rest.length === 0) return others
  const inner = Predicate.isObject(value) ? remove(value, rest.join(".")) : undefined
  return inner && (Object.keys(inner).length === 0 ? others : { ...others, [key]: inner })
}
