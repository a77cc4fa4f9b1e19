/** Turns the ongoing failures that nodes report about themselves into findings. PURE. */
import type { Problem } from "../../../library/cluster/state/Problem.ts"
import type * as Schemas from "../../api/Schemas.ts"

/** The most problems that one finding describes. */
const maxListed = 3

export interface NodeProblems {
  readonly id: string
  readonly problems?: ReadonlyArray<Problem> | undefined
}

/** Adds one finding for each check and remedy. A check that has a problem loses its passing finding, so that the report
 * does not contradict itself. */
export const merge = (
  findings: ReadonlyArray<Schemas.Finding>,
  nodes: ReadonlyArray<NodeProblems>
): ReadonlyArray<Schemas.Finding> => {
  const all = nodes.flatMap(({ id, problems = [] }) => problems.map((problem) => ({ ...problem, id })))
  const groups = Map.groupBy(all, ({ check, remedy }) => `${check}\n${remedy}`)
  const reported = [...groups.values()].flatMap((group) =>
    group.slice(0, 1).map(({ check, remedy }) => {
      const listed = group.slice(0, maxListed).map(({ id, message }) => `${id}: ${message}`)
      const more = group.length > maxListed ? [`and ${group.length - maxListed} more`] : []
      return {
        check,
        isWell: group.every(({ isWarning }) => isWarning === true),
        text: [...listed, ...more].join("; "),
        remedy
      }
    })
  )
  const affected = new Set(all.map(({ check }) => check))
  return [...findings.filter(({ check, remedy }) => remedy !== null || !affected.has(check)), ...reported]
}
