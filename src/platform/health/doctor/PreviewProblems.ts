/** Separates the problems of previews from those of the cluster. A preview is expected to break, so its problems are
 * only warnings, and are never sent as alerts. */
import * as Effect from "effect/Effect"
import * as ProjectNames from "../../../contract/protocol/ProjectNames.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import * as Domains from "../../domains/Domains.ts"
import * as Check from "./Check.ts"

/** Returns the preview that a problem is about, if it concerns nothing else. */
export type Find = (problem: Check.Problem) => ProjectNames.Owner | undefined

export const find: Effect.Effect<Find, never, Catalog> = Effect.gen(function*() {
  const records = yield* (yield* Catalog).list
  const previews = new Map<string, ProjectNames.Owner>(records.flatMap((record) => {
    const { environment, project: owner } = CatalogState.liveOf(record)?.options ?? {}
    return owner?.preview === undefined || environment !== undefined ? [] : [[ProjectNames.keyOf(owner), owner]]
  }))
  if (previews.size === 0) return () => undefined

  /** A preview's functions, groups and namespaces are named after it. */
  const ownerOf = (name: string): ProjectNames.Owner | undefined => {
    const named = ProjectNames.previewOf(name)
    return named && previews.get(ProjectNames.keyOf(named))
  }
  const domains = yield* Domains.list
  const usersOf = ({ check, function: name, subject = "" }: Check.Problem): ReadonlyArray<string> => {
    if (name !== undefined) return [name]
    if (check === "certificates" || check === "domains") {
      return domains.filter(({ domain, host }) => subject === domain || subject === host).map((each) => each.function)
    }
    if (check !== "secrets") return subject.split(/[ /]/).filter((word) => ownerOf(word) !== undefined)
    return records.filter(({ versions }) =>
      versions.some(({ manifest }) => Object.values(manifest.options?.secrets ?? {}).includes(subject))
    ).map((record) => record.name)
  }
  return (problem: Check.Problem) => {
    const owners = usersOf(problem).map(ownerOf)
    return owners.includes(undefined) ? undefined : owners[0]
  }
})

/** Turns each problem of a preview into a warning of the `previews` check. */
export const demote = (results: Check.Results, findPreview: Find): Check.Results =>
  results.map((result) => {
    const owner = Check.isProblem(result) ? findPreview(result) : undefined
    return owner === undefined || !Check.isProblem(result) ? result : Check.warning(
      "previews",
      Check.identityOf(result),
      `in the preview ${owner.preview} of ${owner.name}, ${Check.describe(result)}`,
      result.remedy
    )
  })
