/** Decides which copy of a project a deploy changes: its production, an environment or a preview. */
import * as Effect from "effect/Effect"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as Project from "../../platform/declaration/Project.ts"
import { type CommandError, usage, type UsageError } from "../Failure.ts"
import type { Session } from "../Session.ts"
import * as ProjectOption from "./ProjectOption.ts"

export interface Target {
  readonly owner: ProjectNames.Owner
  /** The environment whose settings apply. */
  readonly environment?: string
}

interface Flags {
  readonly environment?: string | undefined
  readonly preview?: string | undefined
}

/** Without a server, an environment counts as new. */
export const select = Effect.fnUntraced(function*(
  { functions, name }: Pick<Project.Project, "functions" | "name">,
  { environment, preview }: Flags,
  server: URL | undefined
): Effect.fn.Return<Target, CommandError | UsageError, Session> {
  if (environment === Project.previewEnvironment || (environment !== undefined && preview !== undefined)) {
    return yield* usage(`a preview always uses the environment "preview": pass only --preview NAME`)
  }
  if (preview !== undefined) {
    // A branch that has an environment's name must not replace it.
    if (preview !== Project.previewEnvironment && functions.some((_) => _.declared.environments.has(preview))) {
      return yield* usage(`--preview: ${preview} is an environment; pass --environment ${preview}, or use another name`)
    }
    const owner = { name, preview: yield* ProjectOption.checkName("preview", preview) }
    return { owner, environment: Project.previewEnvironment }
  }

  if (environment === undefined) return { owner: { name } }
  return { owner: yield* ProjectOption.findEnvironment(server, { name, environment, functions }), environment }
})

/** Returns the name that a deployed function has in production. */
export const declaredName = ({ environment, owner }: Target, deployed: string): string => {
  const suffix = owner.preview === undefined ? `-${environment}` : ProjectNames.qualify(owner, "")
  return environment !== undefined && deployed.endsWith(suffix) ? deployed.slice(0, -suffix.length) : deployed
}
