/** Warns about nodes on which one compromised function could take over the cluster. PURE. */
import { formatList } from "../../api/NameList.ts"
import type { Listed } from "../../tokens/TokenSchemas.ts"
import * as Check from "./Check.ts"
import type { Exposure } from "./Facts.ts"

const check = "isolation"

interface Node {
  readonly id: string
  /** Undefined if the node did not respond. */
  readonly exposure?: Exposure | undefined
}

/** An operator may turn isolation off, so the result is at most a warning. There is none if nothing calls for isolation. */
export const examine = (
  nodes: ReadonlyArray<Node>,
  tokens: ReadonlyArray<Pick<Listed, "scope" | "status">>
): Check.Results => {
  const namesOf = (isIsolated: boolean): string =>
    formatList(nodes.filter(({ exposure }) => exposure?.isIsolated === isIsolated).map(({ id }) => id))
  const isolated = namesOf(true)
  const open = namesOf(false)
  if (open === "") return [Check.pass(check, `functions are isolated on ${isolated}`)]
  const risk = isolated !== ""
    ? `any function can run there, so isolation on ${isolated} does not protect the cluster`
    : nodes.some(({ exposure }) => exposure?.isPublic === true)
    ? "a bug in one public app could expose the cluster key"
    : tokens.some(({ scope, status }) => scope === "deploy" && status === "active")
    ? "code that is deployed with a limited token can gain full access"
    : undefined
  const remedy = "Install bubblewrap, and start every node with --isolation required (Linux only)."
  return risk === undefined
    ? []
    : [Check.warning(check, "cluster", `functions are not isolated on ${open}: ${risk}`, remedy)]
}
