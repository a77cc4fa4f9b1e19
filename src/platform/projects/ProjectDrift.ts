/** Reports the changes that were made to single functions, which a project's undo log does not record. */
import * as Effect from "effect/Effect"
import { abridge } from "../../os/Phrase.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Changes from "../catalog/Changes.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as ProjectNames from "../functions/protocol/ProjectNames.ts"
import type * as ProjectRecord from "./ProjectRecord.ts"

const historiesOf = Effect.fnUntraced(function*(owner: ProjectNames.Owner) {
  return (yield* (yield* Catalog).list)
    .filter((record) => ProjectNames.isSame(CatalogState.liveOf(record)?.options?.project, owner))
    .map((record) => ({
      name: record.name,
      moves: record.aliases[Manifest.live] ?? [],
      rival: Changes.findRival(record)
    }))
})

/** When one of the project's functions last switched, by the master's clock. */
export const lastMoveAt = (owner: ProjectNames.Owner): Effect.Effect<number, never, Catalog> =>
  Effect.map(historiesOf(owner), (all) => Math.max(0, ...all.map(({ moves }) => moves[0]?.at ?? 0)))

/** Lists the functions whose live version is not the one that they had at the record's latest revision. */
export const list = Effect.fnUntraced(function*({ owner, revisions }: ProjectRecord.ProjectRecord) {
  const revision = revisions.at(-1)
  if (revision?.state !== "complete") return []

  return (yield* historiesOf(owner))
    .filter(({ moves }) => (moves.find(({ at }) => at <= revision.at) ?? moves.at(-1))?.version !== moves[0]?.version)
    .map(({ name }) => name)
})

/** Describes how a rollback treated those changes. `earlier` is the result of `list` before it. */
export const warn = Effect.fnUntraced(
  function*(
    done: ProjectRecord.ProjectRecord,
    undone: ReadonlyArray<ProjectRecord.Undo>,
    earlier: ReadonlyArray<string>
  ) {
    // The rollback has reported the erased ones already.
    const { erased = [], restored = [] } = Object.groupBy(
      undone,
      ({ before }) => before === "erased" ? "erased" : "restored"
    )
    const kept = (yield* list(done)).filter((name) => !erased.some((entry) => entry.name === name))
    const lost = earlier.filter((name) => restored.some((entry) => entry.name === name))
    const canaries = (yield* historiesOf(done.owner)).filter(({ rival }) => rival === "canary").map(({ name }) => name)

    const about = (names: ReadonlyArray<string>, text: string) =>
      names.length === 0 ? [] : [`${abridge(names, 10)}: ${text}`]
    return [
      ...about(kept, "a change outside the project's deploys is still live. To undo it, run `shoal rollback NAME`"),
      ...about(lost, "the rollback also undid a change outside the project's deploys"),
      ...about(canaries, "a canary was deployed, and the rollback did not end it. Check `shoal rollout NAME`")
    ]
  }
)

/** Warns about the variables of `shoal env` that differ in the earlier version. */
export const warnOfVariables = (later: Manifest.Manifest, earlier: Manifest.Manifest): ReadonlyArray<string> => {
  const kept = new Set([later, earlier].flatMap(({ options }) => options?.keptEnv ?? []))
  const changed = [...kept].filter((name) => later.env[name] !== earlier.env[name])
  return changed.length === 0
    ? []
    : [`${later.name}: the rollback undid \`shoal env\` for ${abridge(changed, 10)}. Repeat that if it still applies`]
}
