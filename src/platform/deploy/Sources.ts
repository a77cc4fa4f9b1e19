/** Decides whether a deploy comes from the same place as the version that it replaces. PURE. */
import * as Struct from "effect/Struct"
import type * as Manifest from "../../contract/Manifest.ts"
import type { Source } from "../../contract/options/Origins.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"

type Version = Pick<Manifest.Manifest, "name" | "options">

/** Two sources are the same only if they share a mark, and have no two remotes. Projects from one template share their
 * first commit and their package's name, and build machines reuse a path. */
const isSame = (live: Source, next: Source): boolean => {
  const shares = (mark: keyof Source): boolean => live[mark] !== undefined && live[mark] === next[mark]
  const differs = (mark: keyof Source): boolean => live[mark] !== undefined && next[mark] !== undefined && !shares(mark)
  if (shares("project")) return true
  if (differs("remote")) return false
  if (shares("remote") || shares("commit")) return live.path === next.path
  return shares("checkout") && !differs("package")
}

/** An environment may be a project of its own, with the same suffix as its functions. */
const isMember = (name: string, owner: ProjectNames.Owner, { project }: Source): boolean =>
  project !== undefined &&
  (owner.name === project || (owner.name.startsWith(`${project}-`) && name.endsWith(owner.name.slice(project.length))))

const describe = ({ package: name, path, project, remote }: Source): string => {
  if (project !== undefined) return `the project ${project}`
  if (path !== undefined) {
    return `${path === "" ? "" : `${path}/ in `}the repository ${remote ?? "of an earlier deploy"}`
  }
  return name === undefined ? "another directory" : `another directory, in the package ${name}`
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

  const earlier = live !== undefined && isSame(live, next) ? live : {}
  const merged = { ...earlier, ...next, ...Struct.pick(earlier, ["checkout"]) }
  return merged.remote === undefined ? merged : Struct.omit(merged, ["checkout"])
}
