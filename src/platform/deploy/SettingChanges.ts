/** Reads and edits the limits and options of a version, without knowing the individual settings. PURE. */
import * as Predicate from "effect/Predicate"
import * as Struct from "effect/Struct"
import * as Manifest from "../../contract/Manifest.ts"
import * as Versions from "../stored/Versions.ts"

type Tree = Readonly<Record<string, unknown>>
type Settings = Pick<Manifest.Manifest, "limits" | "options">

export const defaultsOf = ({ options }: Pick<Settings, "options">): Manifest.Limits =>
  options?.runtime === "process" ? { ...Manifest.defaults, memoryMb: Manifest.processMemoryMb } : Manifest.defaults

/** Returns the limits that differ from their defaults, in the form that a deploy would set them. */
export const explicitLimits = (version: Settings): Manifest.PartialLimits =>
  Versions.toGiven(version.limits, defaultsOf(version))

/** Returns the options that are settings, as opposed to secret references and properties of the code. */
export const explicitOptions = ({ options = {} }: Pick<Settings, "options">): Tree =>
  Struct.omit(options, ["keptEnv", "origins", "project", "runtime", "secrets", "static", "workerd"])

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
