/** Finds the namespaces and databases whose place an empty one would take, as after a binding is renamed. `check` guards
 * a single function, and `ProjectGuard` follows data across a project's functions. */
import * as Effect from "effect/Effect"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as AdminError from "../api/AdminError.ts"
import { describeData } from "../api/ProjectSchemas.ts"
import { Kv } from "../kv/Kv.ts"
import * as DeployEnvironment from "./DeployEnvironment.ts"

export interface Loss {
  /** The function that has the data, and the one that takes its place, if one does. */
  readonly from: string
  readonly to: string | undefined
  readonly domain?: string
  /** The binding that would start empty, if only one would, and the value that lets it keep the keys, if one does. */
  readonly binding?: string
  readonly namespace?: string
  readonly message: string
  /** Whether the old and the new namespace may be unrelated, so that a deploy only warns. */
  readonly isGuess?: true
}

/** One function's binding of one namespace. */
export interface Use {
  readonly function: string
  readonly binding: string
  readonly namespace: string
}

/** A use that ends, and those that may be taking its place. */
export interface Succession {
  readonly old: Use
  readonly heirs: ReadonlyArray<Use>
  /** Whether the change of a use to this heir has the shape of a rename. */
  readonly isRename: (heir: Use) => boolean
  readonly domain?: string
}

export const usesOf = (version: KvNames.Version | undefined): ReadonlyArray<Use> =>
  version === undefined
    ? []
    : [...KvNames.byBinding(version)].map(([binding, namespace]) => ({ function: version.name, binding, namespace }))

export const has = (version: KvNames.Version | undefined, { namespace }: Use): boolean =>
  usesOf(version).some((use) => use.namespace === namespace)

/** Counts the keys of each namespace that has any. Returns undefined if the store does not respond. */
export const countKeys: Effect.Effect<ReadonlyMap<string, number> | undefined, never, Kv> = Kv.use(({ namespaces }) =>
  namespaces.pipe(
    Effect.timeout("5 seconds"),
    Effect.map((all) => new Map(all.filter(({ keys }) => keys > 0).map(({ keys, namespace }) => [namespace, keys]))),
    Effect.orElseSucceed(() => undefined)
  )
)

/** Returns the value of a binding that leads to a namespace which the same function has used. */
const toSetting = (namespace: string): string => namespace.includes("/") ? KvNames.toFormer(namespace) : namespace

export const findReplacedKeys = Effect.fnUntraced(function*(successions: ReadonlyArray<Succession>) {
  const candidates = successions.filter(({ heirs }) => heirs.length > 0)
  if (candidates.length === 0) return []

  const counts = yield* countKeys
  const losses = new Map<string, Loss>()
  for (const { domain, heirs, isRename, old: { binding, function: from, namespace: name } } of candidates) {
    // A binding cannot keep a database's data as keys, or the reverse.
    const isAlike = (namespace: string): boolean => KvNames.isDatabase(namespace) === KvNames.isDatabase(name)
    const empty = heirs.filter(({ namespace }) => counts?.has(namespace) !== true && isAlike(namespace))
    const namesakes = empty.filter((heir) => heir.binding === binding)
    const likely = namesakes.length > 0 ? namesakes : empty
    const [heir] = likely
    if (heir === undefined || counts?.has(name) === false) continue

    const isGuess = !likely.some(isRename)
    const found = losses.get(name)
    if (found !== undefined && (isGuess || found.isGuess !== true)) continue

    const keys = describeData({
      function: from,
      kind: "namespace",
      name,
      ...counts && { count: counts.get(name) ?? 0 }
    })
    const move = domain === undefined ? "" : `${domain} would pass from ${from} to ${heir.function}, so `
    const fresh = likely.slice(0, 3).map(({ namespace }) => namespace).join(" or ")
    losses.set(name, {
      from,
      to: likely.every((each) => each.function === heir.function) ? heir.function : undefined,
      message: `${move}the empty namespace ${fresh} would take the place of ${keys}`,
      ...domain && { domain },
      ...isGuess && { isGuess },
      ...(from === heir.function || !name.includes("/")) && { namespace: toSetting(name) },
      ...likely.length === 1 && { binding: heir.binding }
    })
  }
  return [...losses.values()]
})

const describe = ({ binding = "<its new name>", message, namespace = "" }: Loss): string => {
  const field = KvNames.isDatabase(namespace) ? "sql" : "kv"
  return `${message}. To keep using that, set "${field}": { "${binding}": "${KvNames.fromDatabase(namespace)}" }`
}

/** Rejects a version that unbinds a namespace with keys, and adds an empty one. */
export const check = Effect.fnUntraced(function*(next: KvNames.Version) {
  const live = yield* DeployEnvironment.findPrevious({ name: next.name })
  const heirs = usesOf(next).filter((use) => !has(live, use))
  const unbound = usesOf(live).filter((use) => !has(next, use))
  const losses = yield* findReplacedKeys(unbound.map((old) => ({ old, heirs, isRename: () => true })))
  if (losses.length === 0) return

  const problems = losses.slice(0, 5).map(describe).join("; ")
  return yield* AdminError.of("data-left-behind", `${problems}. To go on without the data, add --start-empty`)
})
