/** Tells which preview or environment a version belongs to, and where its calls by name go. PURE. */
import * as ProjectNames from "./ProjectNames.ts"

export interface Copy {
  /** Such as `pr-7` or `staging`. */
  readonly name: string
  /** Set if the copy's functions are named `FUNCTION--COPY--PROJECT`. Otherwise they are named `FUNCTION-COPY`. */
  readonly project: string | undefined
  readonly isEnvironment: boolean
}

export interface Version {
  readonly name: string
  readonly options?: { readonly project?: ProjectNames.Owner; readonly environment?: string } | undefined
}

/** Returns undefined for a version in production. */
export const of = ({ name, options: { environment, project } = {} }: Version): Copy | undefined => {
  const isEnvironment = environment !== undefined
  // A function that was deployed alone has no owner until its project is deployed.
  const owner = project ?? (isEnvironment ? ProjectNames.previewOf(name) : undefined)
  if (owner?.preview !== undefined) return { name: owner.preview, project: owner.name, isEnvironment }
  return isEnvironment ? { name: environment, project: undefined, isEnvironment } : undefined
}

export const keyOf = ({ isEnvironment, name, project = "" }: Copy): string => `${project}/${isEnvironment}/${name}`

export const describe = ({ isEnvironment, name }: Copy): string =>
  `the ${isEnvironment ? "environment" : "preview"} ${name}`

/** Returns the function that a copy's call to `name` reaches, which may not exist. It is never one in production.
 *
 * A preview reaches only its own functions. An environment also reaches the same environment of other projects. */
export const resolve = (copy: Copy, name: string, findLive: (name: string) => Version | undefined): string => {
  const inProject = (project: string): string => ProjectNames.qualify({ name: project, preview: copy.name }, name)
  const own = copy.project === undefined ? undefined : inProject(copy.project)
  const named = ProjectNames.previewOf(name)
  if (named?.preview === copy.name && named.name === copy.project) return name
  if (own !== undefined && (!copy.isEnvironment || findLive(own) !== undefined)) return own

  const isMember = (other: string): boolean => findLive(other)?.options?.environment === copy.name
  const suffix = `-${copy.name}`
  const project = findLive(name)?.options?.project?.name
  const others = [name, name + suffix, ...project === undefined ? [] : [inProject(project)]]
  // The gateway's index may lack a new function, and an older version does not name its environment.
  return others.find(isMember) ?? own ?? (name.endsWith(suffix) ? name : name + suffix)
}
