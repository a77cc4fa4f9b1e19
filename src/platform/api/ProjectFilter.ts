/** The parameters `project` and `preview`, which select the functions of one environment. PURE. */
import * as Schema from "effect/Schema"
import type { Owner } from "../../contract/protocol/ProjectNames.ts"

export const parameters = {
  /** Without `preview`, it selects the project's production. An empty name selects the functions of no project. */
  project: Schema.optionalKey(Schema.String),
  preview: Schema.optionalKey(Schema.String)
}

export const matches = (query: Pick<URLSearchParams, "get">, owner: Owner | undefined): boolean => {
  const project = query.get("project")
  return project === null || (project === (owner?.name ?? "") && query.get("preview") === (owner?.preview ?? null))
}
