/** Turns a project's function into its copy in a preview.
 *
 * The copy uses an environment, so it inherits no domains, variables or secrets. Unless that environment sets
 * them, it also has no schedules, and its group and shared namespaces are the preview's own. */
import * as Record from "effect/Record"
import { FunctionName } from "../../contract/Manifest.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import type * as Project from "../../platform/declaration/Project.ts"
import type { Bundle } from "../deploy/DeployBundle.ts"
import type { Target } from "./Target.ts"

const ownFields = ({ declared }: Project.Member, environment: string): FunctionJson.Decoded =>
  declared.environments.get(environment) ?? {}

/** Whether Wrangler's settings for previews apply. The environment can select other ones. */
export const usesWranglerDefaults = ({ environment }: Required<Target>, member: Project.Member): boolean =>
  ownFields(member, environment).workerd?.environment === undefined

/** Returns the member to bundle. It keeps production's bindings for `isolate` to rename. */
export const rename = ({ environment, owner }: Required<Target>, member: Project.Member): Project.Member => {
  const name = FunctionName.make(ProjectNames.qualify(owner, member.name))
  const fields = { kv: member.settings.kv, ...ownFields(member, environment), name }
  const environments = new Map([...member.declared.environments, [environment, fields]])
  return { ...member, declared: { ...member.declared, environments } }
}

/** Works on the bundle, because routes and a Wrangler configuration also add schedules and namespaces. */
export const isolate = ({ environment, owner }: Required<Target>, member: Project.Member, bundle: Bundle): Bundle => {
  const own = ownFields(member, environment)
  const declared = FunctionJson.bindingsOf(own.kv)
  const { group, kv, schedules, ...options } = bundle.options
  const toNamespace = (to: string | true, binding: string): string | true =>
    KvNames.isPrivate(to) || Object.hasOwn(declared, binding) ? to : ProjectNames.qualify(owner, String(to))

  return {
    ...bundle,
    domains: bundle.domains.map((domain) => ProjectNames.domainOf(owner, domain)),
    options: {
      ...options,
      ...group !== undefined && { group: own.group ?? ProjectNames.qualify(owner, group) },
      ...kv && { kv: Record.map(kv, toNamespace) },
      ...schedules && (own.schedule ?? own.routes) !== undefined && { schedules }
    }
  }
}

/** Finds a function, group or namespace whose copy would have too long a name. */
export const findTooLong = (owner: ProjectNames.Owner, members: ReadonlyArray<Project.Member>): string | undefined =>
  members.flatMap(({ name, settings: { group, kv } }) => [name, group, ...Object.values(FunctionJson.bindingsOf(kv))])
    .filter((name) => typeof name === "string")
    .filter((name) => !KvNames.isFormer(name))
    .map((name) => ProjectNames.qualify(owner, name))
    .find((name) => name.length > 63)
