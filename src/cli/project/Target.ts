/** Decides which copy of a project a deploy changes: its production, an environment or a preview. */
import * as Effect from "effect/Effect"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as Project from "../../platform/declaration/Project.ts"
import type { Bundle } from "../deploy/DeployBundle.ts"
import { usage, type UsageError } from "../Failure.ts"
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

export const select = Effect.fnUntraced(
  function*(
    { name, previews }: Project.Project,
    { environment, preview }: Flags
  ): Effect.fn.Return<Target, UsageError> {
    if (environment === Project.previewEnvironment || (environment !== undefined && preview !== undefined)) {
      return yield* usage(`a preview always uses the environment "preview": pass only --preview NAME`)
    }
    if (preview !== undefined) {
      // A branch that has an environment's name must not replace it.
      if (previews.environments.includes(preview)) {
        return yield* usage(
          `--preview: ${preview} is an environment; pass --environment ${preview}, or use another name`
        )
      }
      const owner = { name, preview: yield* ProjectOption.checkName("preview", preview) }
      return { owner, environment: Project.previewEnvironment }
    }

    if (environment === undefined) return { owner: { name } }
    if (previews.environments.includes(environment)) return { owner: { name, preview: environment }, environment }
    // Any other environment is a project of its own, so that pruning it never touches production.
    return { owner: { name: yield* ProjectOption.checkName("environment", `${name}-${environment}`) }, environment }
  }
)

/** Returns the name that a deployed function has in production. */
export const declaredName = ({ environment, owner }: Target, deployed: string): string => {
  const suffix = owner.preview === undefined ? `-${environment}` : ProjectNames.qualify(owner, "")
  return environment !== undefined && deployed.endsWith(suffix) ? deployed.slice(0, -suffix.length) : deployed
}

/** Says what an environment that is not a preview shares with production. */
export const describeSharing = (
  { environment, owner }: Target,
  { functions }: Project.Project,
  bundles: ReadonlyArray<Bundle>
): ReadonlyArray<string> => {
  if (environment === undefined || owner.preview !== undefined) return []

  const common = (noun: string, own: ReadonlyArray<string>, production: ReadonlyArray<unknown>) => {
    const names = [...new Set(own)].filter((name) => production.includes(name))
    return names.length === 0 ? [] : [`it uses production's ${noun} ${abridge(names, 5)}`]
  }
  const settings = functions.map((member) => member.settings)
  const scheduled = bundles.filter(({ options }) => options.schedules !== undefined).map(({ name }) => name)
  const shared = [
    "calls and jobs that its code sends by name go to production's functions",
    ...common("group", bundles.flatMap(({ options }) => options.group ?? []), settings.map(({ group }) => group)),
    ...common(
      "namespace",
      bundles.flatMap(KvNames.namespacesOf),
      settings.flatMap(({ kv }) => Object.values(FunctionJson.bindingsOf(kv)))
    ),
    ...scheduled.length === 0 ? [] : [`the schedules of ${abridge(scheduled, 5)} run`]
  ]
  return [
    `the ${environment} environment is not isolated: ${shared.join("; ")}. ` +
    `To isolate it, add "previews": { "environments": ["${environment}"] } to ${Project.fileName}`
  ]
}
