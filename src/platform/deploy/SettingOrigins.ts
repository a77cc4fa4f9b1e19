/** Decides which of the live version's settings a deploy keeps, and records where each setting came from. PURE.
 *
 * A setting from a file goes when it leaves the file. One from a flag or an update stays until it is removed, or until
 * the file's value for it changes, so the latest instruction wins. The variables of `shoal env` are not decided here. */
import * as Record from "effect/Record"
import * as DefaultEnv from "../../contract/DefaultEnv.ts"
import type * as Manifest from "../../contract/Manifest.ts"
import type { Origins } from "../../contract/options/Origins.ts"
import type * as Schemas from "../api/Schemas.ts"
import type { Flat, Settings } from "./FlatSettings.ts"
import * as FlatSettings from "./FlatSettings.ts"

export interface Request extends Settings {
  /** Absent if the sender has no files. Nothing has then left them, so every setting that it omits stays. */
  readonly declared?: Schemas.Declaration | undefined
  readonly keep?: boolean | undefined
  readonly replace?: boolean | undefined
}

export interface Resolved {
  readonly settings: Settings
  readonly origins: Origins
  /** The settings that keep the live version's value, although neither the files nor this deploy's flags have it. */
  readonly kept: ReadonlyArray<string>
  readonly removed: ReadonlyArray<string>
  /** The omitted settings that may be from a flag or from the file. The deploy must stop if there are any. */
  readonly unclear: ReadonlyArray<string>
}

const maxUnsetEnv = 64

type Fate = "kept" | "unclear" | "given up"

/** The 32-bit FNV-1a hash. It detects an edit without storing the value, which may be a credential. */
const fingerprint = (value: unknown): string => {
  const bytes = new TextEncoder().encode(FlatSettings.serialize(value))
  return (bytes.reduce((hash, byte) => Math.imul(hash ^ byte, 16_777_619), 2_166_136_261) >>> 0).toString(16)
}

/** Sorts the lists and omits empty fields, because the record is part of the version's ID. */
const normalize = ({ build = {}, file = [], flags = [], overridden = {}, source, unsetEnv = [] }: Origins): Origins => {
  const overrides = Record.filter(overridden, (_, name) => flags.includes(name))
  return {
    ...source && { source },
    ...file.length > 0 && { file: [...new Set(file)].sort() },
    ...flags.length > 0 && { flags: [...new Set(flags)].sort() },
    ...!Record.isEmptyRecord(overrides) && { overridden: overrides },
    ...Object.keys(build).length > 0 && { build },
    ...unsetEnv.length > 0 && { unsetEnv: [...new Set(unsetEnv)].slice(-maxUnsetEnv).sort() }
  }
}

const stillUnset = (variables: ReadonlyArray<string> | undefined, settings: Flat): ReadonlyArray<string> =>
  variables?.filter((variable) => !settings.has(FlatSettings.ofVariable(variable))) ?? []

const keptVariablesOf = (version: Settings | undefined): ReadonlyArray<string> =>
  version?.options?.keptEnv?.map(FlatSettings.ofVariable) ?? []

/** Lists the settings that a deploy decides. A node adds the default variables by itself. */
const settingsOf = (live: Manifest.Manifest | undefined): Flat => {
  if (live === undefined) return new Map()

  const { file = [], flags = [] } = live.options?.origins ?? {}
  const defaults = FlatSettings.ofRequest({ env: DefaultEnv.variables })
  const isAutomatic = (name: string, value: unknown): boolean =>
    defaults.get(name) === value && !file.includes(name) && !flags.includes(name)
  const ofEnv = keptVariablesOf(live)
  return new Map(
    [...FlatSettings.ofVersion(live)].filter(([name, value]) => !ofEnv.includes(name) && !isAutomatic(name, value))
  )
}

/** A process's count and a release's timeout mean nothing without their command, and a process needs a count. */
const withoutOrphans = (kept: ReadonlyArray<string>, before: Flat, sent: Flat): ReadonlyArray<string> => {
  const remains = (name: string): boolean => sent.has(name) || kept.includes(name)
  const isOrphan = (name: string): boolean => {
    if (name === "release.timeoutMs") return !remains("release.command")
    const process = /^(processes\..+)\.count$/.exec(name)?.[1]
    if (process === undefined) return false
    // Without a web server, a process may run the start command.
    return before.has(`${process}.command`) ? !remains(`${process}.command`) : !remains("web")
  }
  const counts = kept.filter((name) => /^processes\..+\.command$/.test(name))
    .map((name) => name.replace(/command$/, "count"))
    .filter((name) => !remains(name))
  return [...kept.filter((name) => !isOrphan(name)), ...counts]
}

export const resolve = (live: Manifest.Manifest | undefined, request: Request): Resolved => {
  const { declared: declaration, keep, replace } = request
  const old: Origins = (replace === true ? undefined : live?.options?.origins) ?? {}
  const { file = [], flags = [], overridden = {} } = old
  const named = declaration?.flags ?? []
  const before = settingsOf(live)
  const sent = FlatSettings.ofRequest(request, named)
  const declared = declaration && FlatSettings.ofRequest({ ...request, ...declaration })
  const isFlag = (name: string): boolean => !FlatSettings.isEqual(sent.get(name), declared?.get(name))

  const fateOf = (name: string): Fate => {
    if (replace === true) return "given up"
    if (declared === undefined) return sent.has(name) ? "given up" : "kept"
    if (sent.has(name)) {
      const isFileUnchanged = !isFlag(name) && overridden[name] === fingerprint(declared.get(name))
      const differs = !FlatSettings.isEqual(sent.get(name), before.get(name))
      return isFileUnchanged && differs && !named.includes(name) ? "kept" : "given up"
    }
    if (flags.includes(name)) return "kept"
    if (file.includes(name) && declaration?.isMissing !== true) return "given up"
    return keep === true ? "kept" : "unclear"
  }

  const { kept: chosen = [], unclear = [] } = Object.groupBy(before.keys(), fateOf)
  const kept = withoutOrphans(chosen, before, sent).toSorted()
  const removed = [...before.keys()].filter((name) => !sent.has(name) && !kept.includes(name)).sort()
  const settings = FlatSettings.assign(request, kept.map((name) => [name, before.get(name)]))
  const unsetEnv = stillUnset(live?.options?.origins?.unsetEnv, sent)
  if (declared === undefined) {
    const isUnchanged = (name: string): boolean =>
      !sent.has(name) || flags.includes(name) || FlatSettings.isEqual(sent.get(name), before.get(name))
    return {
      settings,
      origins: normalize({ ...old, file: file.filter(isUnchanged), unsetEnv }),
      kept,
      removed,
      unclear
    }
  }

  // `shoal env` hides a variable's other value, and must not change its record.
  const hidden = flags.filter((name) => keptVariablesOf(live).includes(name))
  const origins = normalize({
    file: [...declared.keys()],
    flags: [...[...sent.keys()].filter(isFlag), ...kept, ...hidden],
    overridden: Object.fromEntries([...declared].map(([name, value]) => [name, fingerprint(value)])),
    unsetEnv,
    ...declaration?.build && { build: declaration.build }
  })

  // The CLI sends the earlier flags that it needs for bundling along with its own.
  const resent = [...sent.keys()].filter((name) =>
    isFlag(name) && !named.includes(name) && (keep === true || flags.includes(name)) &&
    FlatSettings.isEqual(sent.get(name), before.get(name))
  )
  return { settings, origins, kept: [...kept, ...resent].sort(), removed, unclear: unclear.toSorted() }
}

/** Records the settings that an update has changed as if flags had set them. `named` lists the limits that it sets,
 * `reset` the settings that it resets, and `unsetEnv` the variables that it unsets for `shoal env`. */
export const afterUpdate = (
  live: Manifest.Manifest,
  updated: Settings,
  { named, reset, unsetEnv }: Readonly<Record<"named" | "reset" | "unsetEnv", ReadonlyArray<string>>>
): Origins => {
  const old = live.options?.origins ?? {}
  const flags = (old.flags ?? []).filter((name) => !reset.includes(name))
  const before = FlatSettings.ofVersion(live)
  // An update omits a limit that is at its default, although a flag may have set it to override the file.
  const flagged = Object.fromEntries([...before].filter(([name]) => FlatSettings.isLimit(name) && flags.includes(name)))
  const after = FlatSettings.ofRequest({ ...updated, limits: { ...flagged, ...updated.limits } }, [...named, ...flags])
  const ofEnv = keptVariablesOf(updated)
  const changed = [...after.keys()].filter((name) =>
    !ofEnv.includes(name) && !FlatSettings.isEqual(before.get(name), after.get(name))
  )
  const replaced = changed.filter((name) => before.has(name) && !flags.includes(name))
  return normalize({
    ...old,
    unsetEnv: stillUnset([...old.unsetEnv ?? [], ...unsetEnv], after),
    flags: [...flags.filter((name) => after.has(name)), ...changed],
    overridden: {
      ...old.overridden,
      ...Object.fromEntries(replaced.map((name) => [name, fingerprint(before.get(name))]))
    }
  })
}
