/** Decides which tokens may put code into a group. PURE.
 *
 * Members can read each other's memory, so a token needs access to every member and to the secrets and namespaces
 * that they use in the group. Any retained version can be called, so a function is a member for as long as it retains a
 * version in the group. */
import type { Options } from "../../contract/options/Options.ts"
import * as Grant from "../../contract/protocol/Grant.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import type { FunctionRecord } from "../catalog/CatalogState.ts"
import type { Listed } from "./TokenSchemas.ts"

/** A group's members, and the secrets and namespaces that they use. */
export interface Members {
  readonly functions: ReadonlySet<string>
  readonly secrets: ReadonlySet<string>
  readonly namespaces: ReadonlySet<string>
}

export interface Version {
  readonly name: string
  readonly options?: Options | undefined
}

export const none: Members = { functions: new Set(), secrets: new Set(), namespaces: new Set() }

const secretsOf = ({ options }: Version): ReadonlyArray<string> => Object.values(options?.secrets ?? {})

export const membersOf = (versions: ReadonlyArray<Version>): Members => ({
  functions: new Set(versions.map(({ name }) => name)),
  secrets: new Set(versions.flatMap(secretsOf)),
  namespaces: new Set(versions.flatMap(KvNames.namespacesOf))
})

export const byGroup = (records: ReadonlyArray<FunctionRecord>): ReadonlyMap<string, Members> => {
  const versions = records.flatMap((record) => record.versions.map(({ manifest }) => manifest))
  const groups = new Map<string, Members>()
  for (const [group, own] of Map.groupBy(versions, ({ options }) => options?.group)) {
    if (group !== undefined) groups.set(group, membersOf(own))
  }
  return groups
}

export const covers = (grant: Grant.Grant, members: Members): boolean =>
  (["functions", "secrets", "namespaces"] as const).every((resource) =>
    members[resource].values().every((name) => Grant.covers(grant, resource, name))
  )

const ownsOneOf = (grant: Grant.Grant, { functions }: Members): boolean =>
  grant.functions?.some((name) => functions.has(name)) ?? functions.size > 0

/** Selects the tokens that can deploy, but not everything. */
export const limitedAmong = (tokens: ReadonlyArray<Listed>): ReadonlyArray<Listed> =>
  tokens.filter((token) => token.status === "active" && Grant.hasScope(token, "deploy") && Grant.isLimited(token))

/** A token that may deploy a project's production is trusted with its previews, so their groups need no warning. */
export const isTrustedIn = ({ previewsOnly, project }: Grant.Grant, group: string): boolean =>
  project !== undefined && previewsOnly !== true && ProjectNames.previewOf(group)?.name === project

/** Whether code that the token deployed to a member could reach functions or secrets that the token may not. */
export const isExceeded = (grant: Grant.Grant, members: Members): boolean =>
  ownsOneOf(grant, members) && !covers(grant, members)

/** Whether adding versions to a group lets code that the token deployed reach more than it could before. */
export const gains = (grant: Grant.Grant, before: Members, added: Members): boolean => {
  const news = {
    functions: added.functions.difference(before.functions),
    secrets: added.secrets.difference(before.secrets),
    namespaces: added.namespaces.difference(before.namespaces)
  }
  return (ownsOneOf(grant, before) && !covers(grant, news)) ||
    (ownsOneOf(grant, news) && !ownsOneOf(grant, before) && !covers(grant, before))
}
