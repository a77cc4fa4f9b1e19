/** Describes the recent failures of SQL requests. A statement that SQLite rejects is the caller's own. PURE. */
import type * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import type { Problem } from "../../../library/actor/Problem.ts"

const remedyOf = ({ namespace, reason }: SqlLink.Trouble): string => {
  if (reason === "full") return `Delete rows, or raise the limit. \`shoal kv list\` shows the size of ${namespace}.`
  if (reason === "damaged") return `Run \`shoal restore FILE --namespace ${namespace} --overwrite-keys\`.`
  return reason === "timeout" || reason === "too-large"
    ? "Find the query in `shoal logs`, and check its plan with EXPLAIN QUERY PLAN."
    : "Check `shoal kv status` and the nodes' logs."
}

export const describe = (trouble: SqlLink.Trouble): Problem => ({
  check: "sql",
  subject: trouble.namespace,
  message: `a request to ${trouble.namespace} failed: ${trouble.message}`,
  remedy: remedyOf(trouble),
  isWarning: trouble.reason === "timeout" || trouble.reason === "too-large"
})
