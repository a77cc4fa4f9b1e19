/** Turns a project's function into its copy in a preview or an environment.
 *
 * The copy inherits no domains, variables or secrets, and a preview no schedules. Its group and shared namespaces are
 * its own, unless its settings name others. */
import * as Record from "effect/Record"
import { FunctionName } from "../../contract/Manifest.ts"
import type { Options } from "../../contract/options/Options.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import type { Declaration } from "../../platform/api/Schemas.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as Project from "../../platform/declaration/Project.ts"
import * as Declared from "../../sdk/workflow/plain/Declared.ts"
import type { Target } from "./Target.ts"

export interface MemberCopy extends Required<Target> {
  readonly member: Project.Member
}

interface Bundle {
  readonly domains: ReadonlyArray<string>
  readonly options: Options
  readonly declared?: Declaration
  readonly kept?: { readonly options: Options } | undefined
}

/** Returns undefined unless the target's functions are named after it. */
export const of = ({ environment, owner }: Target, member: Project.Member): MemberCopy | undefined =>
  owner.preview === undefined || environment === undefined ? undefined : { environment, owner, member }

const isPreview = ({ environment }: MemberCopy): boolean => environment === Project.previewEnvironment

const ownFields = ({ environment, member }: MemberCopy): FunctionJson.Decoded =>
  member.declared.environments.get(environment) ?? {}

/** Whether Wrangler's settings for previews apply. The environment can select other ones. */
export const usesWranglerDefaults = (copy: MemberCopy): boolean => ownFields(copy).workerd?.environment === undefined

/** Finds a function, group or namespace whose copy would have too long a name. */
export const findTooLong = ({ member: { name, settings }, owner }: MemberCopy): string | undefined =>
  [name, settings.group, ...[settings.kv, settings.sql].flatMap((each) => Object.values(FunctionJson.bindingsOf(each)))]
    .filter((name) => typeof name === "string")
    .filter((name) => !KvNames.isFormer(name))
    .map((name) => ProjectNames.qualify(owner, name))
    .find((name) => name.length > 63)

/** Returns the member to bundle. It keeps production's bindings for `isolate` to rename. */
export const rename = (copy: MemberCopy): Project.Member => {
  const { environment, member, owner } = copy
  if (!member.declared.environments.has(environment)) return member

  const { group, kv, sql } = member.settings
  const fields = {
    kv,
    sql,
    group: group && ProjectNames.qualify(owner, group),
    ...ownFields(copy),
    name: FunctionName.make(ProjectNames.qualify(owner, member.name))
  }
  const environments = new Map([...member.declared.environments, [environment, fields]])
  return { ...member, declared: { ...member.declared, environments } }
}

/** `kept` has the options that come from the copy's live version, whose namespaces have their final names. */
const isolateOptions = (copy: MemberCopy, { kv, schedules, ...options }: Options, kept: Options = {}): Options => {
  const own = ownFields(copy)
  const declared = FunctionJson.storesOf(own)
  const toNamespace = (to: string | true, binding: string): string | true =>
    KvNames.isPrivate(to) || Declared.isImplied(binding) || Object.hasOwn(declared, binding) ||
      kept.kv?.[binding] === to
      ? to
      : ProjectNames.qualify(copy.owner, String(to))
  const runsSchedules = !isPreview(copy) || (own.schedule ?? own.routes) !== undefined

  return {
    ...options,
    ...kv && { kv: Record.map(kv, toNamespace) },
    ...schedules && runsSchedules && { schedules }
  }
}

/** Works on the bundle, because routes and a Wrangler configuration also add schedules and namespaces. */
export const isolate = <B extends Bundle>(copy: MemberCopy, bundle: B): B => {
  const { declared, domains, kept, options } = bundle
  const toDomain = (domain: string): string => ProjectNames.domainOf(copy.owner, domain)
  return {
    ...bundle,
    domains: domains.map(toDomain),
    options: isolateOptions(copy, options, kept?.options),
    declared: {
      ...declared,
      ...declared?.domains && { domains: declared.domains.map(toDomain) },
      ...declared?.options && { options: isolateOptions(copy, declared.options) }
    }
  }
}
