/** Decides whether a deploy comes from the same place as the version that it replaces. PURE. */
import type * as Manifest from "../../contract/Manifest.ts"
import type { Source } from "../../contract/options/Origins.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"

type Version = Pick<Manifest.Manifest, "name" | "options">

/** One equal mark is enough, because a fork has another remote and a shallow clone has no first commit. */
const isSame = (live: Source, next: Source): boolean => {
  const compare = (field: keyof Source): ReadonlyArray<boolean> =>
    live[field] === undefined || next[field] === undefined ? [] : [live[field] === next[field]]
  if (compare("project").includes(true)) return true
  if (compare("path").length === 0) return compare("package").includes(true)

  const marks = [...compare("remote"), ...compare("commit"), ...compare("checkout")]
  const isSameRepository = marks.length === 0 ? !compare("package").includes(false) : marks.includes(true)
  return isSameRepository && live.path === next.path
}

/** An environment may be a project of its own, with the same suffix as its functions. */
const isMember = (name: string, owner: ProjectNames.Owner, { project }: Source): boolean =>
  project !== undefined &&
  (owner.name === project || (owner.name.startsWith(`${project}-`) && name.endsWith(owner.name.slice(project.length))))

const describe = ({ package: name, path, project, remote }: Source): string => {
  if (project !== undefined) return `the project ${project}`
  if (path === undefined) return `the package ${name}`
  return `${path === "" ? "" : `${path}/ in `}the repository ${remote ?? "of an earlier deploy"}`
}

/** Describes the source of the live version, if that is known and is not `next`. */
export const findOther = ({ name, options: { origins, project } = {} }: Version, next: Source): string | undefined => {
  if (project !== undefined) return isMember(name, project, next) ? undefined : ProjectNames.describe(project)
  return origins?.source === undefined || isSame(origins.source, next) ? undefined : describe(origins.source)
}

/** Returns the source to record. It keeps the marks that this checkout lacks, so that the version's ID is the same from
 * any checkout. A deploy from nowhere in particular leaves the source as it is, unless it takes over. */
export const merge = (live: Source | undefined, next: Source, takesOver: boolean): Source | undefined => {
  if (Object.keys(next).length === 0) return takesOver ? undefined : live
  return live !== undefined && isSame(live, next) ? { ...live, ...next } : next
}
