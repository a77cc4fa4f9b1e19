/** Turns a project's token into a list of functions and namespaces, so that every rule for limited tokens applies. PURE. */
import type { Options } from "../../contract/options/Options.ts"
import * as Grant from "../../contract/protocol/Grant.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as CatalogState from "../catalog/CatalogState.ts"

export interface Version {
  readonly name: string
  readonly options?: Options | undefined
}

/** Lists a version's private namespaces, that of its workflows, and those that only its preview shares. */
export const namespacesOf = (version: Version): ReadonlyArray<string> => {
  const owner = version.options?.project
  return KvNames.namespacesOf(version).filter((namespace) =>
    KvNames.belongsTo(namespace, version.name) ||
    (owner !== undefined && ProjectNames.isSame(ProjectNames.previewOf(namespace), owner))
  )
}

/** Grants these versions' functions and their own namespaces. */
export const add = <G extends Grant.Grant>(grant: G, versions: ReadonlyArray<Version>): G =>
  grant.project === undefined ? grant : {
    ...grant,
    functions: [...new Set([...grant.functions ?? [], ...versions.map(({ name }) => name)])],
    namespaces: [...new Set([...grant.namespaces ?? [], ...versions.flatMap(namespacesOf)])]
  }

/** Grants the functions that the project owns at present. Apply `Environments.exclude` first. */
export const expand = <G extends Grant.Grant>(grant: G, records: ReadonlyArray<CatalogState.FunctionRecord>): G => {
  if (grant.project === undefined) return grant
  const owned = records.filter((record) => {
    const owner = CatalogState.liveOf(record)?.options?.project
    return owner !== undefined && Grant.coversProject(grant, owner)
  })
  return add(grant, owned.flatMap(({ versions }) => versions.map(({ manifest }) => manifest)))
}
