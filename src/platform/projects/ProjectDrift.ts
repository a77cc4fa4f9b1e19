/** Finds the functions that differ from their project's current revision, as after the deploy of a single one.
 *
 * These are the functions that a rollback to that revision would change. Its plan reads the whole history and fails at
 * an obstacle, so this compares only with the revision, which is cheap enough to poll. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Manifest from "../../contract/Manifest.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Description from "./Description.ts"
import * as KeptVariables from "./KeptVariables.ts"
import * as ProjectHistory from "./ProjectHistory.ts"
import * as ProjectPages from "./ProjectPages.ts"
import * as ProjectRecord from "./ProjectRecord.ts"

type Record = ProjectRecord.ProjectRecord

export interface Live {
  /** The live versions of the project's functions. */
  readonly members: ReadonlyArray<Manifest.Manifest>
  /** Maps each of the cluster's domains to its function. */
  readonly domains: ReadonlyMap<string, string>
}

/** Whether a rollback would leave a live version in place. It keeps the later changes of `shoal env`. */
const isKept = Effect.fnUntraced(
  function*(record: Record, live: Manifest.Manifest, recorded: Manifest.Manifest | undefined) {
    if (recorded?.bundle !== live.bundle) return false

    const restored = yield* KeptVariables.carry(recorded, { known: record.changedEnv ?? [], live })
    return restored.version === live.version
  }
)

/** Returns their names in order. Fails if this node has yet to receive a part of the history. */
export const find = Effect.fnUntraced(function*(record: Record, { domains, members }: Live) {
  // A preview has no revisions, and a backup or an early release did not describe them.
  if (record.head === undefined) return []

  const interrupted = yield* ProjectHistory.logTo(record, ProjectRecord.current(record))
  const outline = Description.undo(Description.empty, yield* ProjectPages.readOutline(record, record.head))
  const revision = Description.undo(outline, interrupted)
  const whole = yield* Effect.cached(ProjectHistory.head(record))
  // The history is the slower source, and is needed only once the function has dropped that version.
  const findVersion = Effect.fnUntraced(function*(name: string, { manifest, version }: Description.Entry) {
    const found = Option.getOrUndefined(yield* (yield* Catalog).describe(name))
    return manifest ?? (found && CatalogState.manifestOf(found, version)) ??
      (yield* whole).functions.get(name)?.manifest
  })

  const names = new Set<string>(members.map(({ name }) => name))
  const differing = new Set([...revision.functions.keys()].filter((name) => !names.has(name)))
  for (const live of members) {
    const entry = revision.functions.get(live.name)
    if (entry?.version === live.version) continue
    const recorded = entry && (yield* findVersion(live.name, entry))
    if (!(yield* isKept(record, live, recorded))) differing.add(live.name)
  }

  // Any other domain was added by hand, and stays with its function.
  const declared = [...revision.domains.keys(), ...interrupted.flatMap((entry) => entry.domains.map((_) => _.domain))]
  for (const domain of declared) {
    const wanted = revision.domains.get(domain)
    const actual = domains.get(domain)
    if (wanted === actual) continue
    if (wanted !== undefined) differing.add(wanted)
    if (actual !== undefined && names.has(actual)) differing.add(actual)
  }
  return [...differing].sort()
})
