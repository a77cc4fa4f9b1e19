/** Reports the changes that were made to single functions, which a project's undo log does not record. */
import * as Effect from "effect/Effect"
import { abridge } from "../../os/Phrase.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as ProjectNames from "../functions/protocol/ProjectNames.ts"
import type * as ProjectRecord from "./ProjectRecord.ts"

const historiesOf = Effect.fnUntraced(function*(owner: ProjectNames.Owner) {
  return (yield* (yield* Catalog).list)
    .filter((record) => ProjectNames.isSame(CatalogState.liveOf(record)?.options?.project, owner))
    .map(({ aliases, name }) => ({ name, moves: aliases[Manifest.live] ?? [] }))
})

/** When one of the project's functions last switched, by the master's clock. */
export const lastMoveAt = (owner: ProjectNames.Owner): Effect.Effect<number, never, Catalog> =>
  Effect.map(historiesOf(owner), (all) => Math.max(0, ...all.map(({ moves }) => moves[0]?.at ?? 0)))

/** Warns about the functions whose live version is not the one that they had at the record's latest revision. */
export const warnOfVersions = Effect.fnUntraced(
  function*({ owner, revisions }: ProjectRecord.ProjectRecord, undone: ReadonlyArray<ProjectRecord.Undo>) {
    const revision = revisions.at(-1)
    if (revision === undefined) return []

    // The rollback has reported these already.
    const erased = undone.filter(({ before }) => before === "erased").map(({ name }) => name)
    const names = (yield* historiesOf(owner)).filter(({ moves, name }) => {
      const former = moves.find(({ at }) => at <= revision.at) ?? moves.at(-1)
      return former?.version !== moves[0]?.version && !erased.includes(name)
    }).map(({ name }) => name)
    return names.length === 0 ? [] : [
      `changes that were made to ${abridge(names, 10)} alone since revision ${revision.number} are still live. ` +
      "To undo them, see `shoal versions NAME`, or deploy that revision's commit"
    ]
  }
)

/** Warns about the values from `shoal env` that the earlier version lacks. */
export const warnOfVariables = (live: Manifest.Manifest, earlier: Manifest.Manifest): ReadonlyArray<string> => {
  const lost = (live.options?.keptEnv ?? []).filter((name) => live.env[name] !== earlier.env[name])
  return lost.length === 0
    ? []
    : [`the rollback also undid \`shoal env set ${live.name}\` for ${abridge(lost, 10)}: repeat it if it still applies`]
}
