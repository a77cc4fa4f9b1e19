/** Reports the members that run outside their group, and the tokens that cover only part of a group. PURE.
 *
 * A separated member keeps serving, so a result is at most a warning. Invariants: M5 (the results are bounded). */
import * as Group from "../../../contract/protocol/Group.ts"
import { formatList } from "../../api/NameList.ts"
import type { FunctionRecord } from "../../catalog/CatalogState.ts"
import * as GroupTrust from "../../tokens/GroupTrust.ts"
import * as ProjectGrant from "../../tokens/ProjectGrant.ts"
import type { Listed } from "../../tokens/TokenSchemas.ts"
import * as Check from "./Check.ts"

const check = "groups"
const maxResults = 50

export interface Separated extends Group.Separation {
  readonly node: string
}

const advice: Readonly<Record<Group.Cause, (name: string) => string>> = {
  blocking: () => "Shorten its synchronous work",
  memory: (name) => `Fix its leak, or raise its limit with \`shoal update ${name} --memory\``,
  exit: () => "Remove its call to process.exit",
  exception: (name) => `Fix the exception that \`shoal logs ${name} --level error\` shows`,
  crash: (name) => `Look for the cause with \`shoal logs ${name} --level error\``,
  busy: () => "No action is needed",
  unshareable: (name) => `To make that permanent, run \`shoal update ${name} --reset group\``
}

const toResult = ({ cause, detail, group, name, version }: Group.Separation, nodes?: string): Check.Result => {
  const place = nodes === undefined ? "" : ` on ${nodes}`
  const text = `${name}@${version.slice(0, 12)} runs outside the group ${group}${place} (${cause}): ${detail}`
  if (!Group.isFault(cause)) return Check.pass(check, `${text}. ${advice[cause](name)}`)
  const remedy = `${advice[cause](name)}. A new version gets another chance in the group, and ` +
    `\`shoal update ${name} --reset group\` keeps it out.`
  return Check.warning(check, `${name} ${cause}`, text, remedy)
}

/** Warns about one node's members that moved out after a fault. */
export const faults = (separations: ReadonlyArray<Group.Separation>): ReadonlyArray<Check.Problem> =>
  separations.map((separation) => toResult(separation)).filter(Check.isProblem)

/** Returns one result for each version and cause, with the faults first. */
export const separations = (all: ReadonlyArray<Separated>): Check.Results => {
  const sorted = all.toSorted((a, b) =>
    Number(Group.isFault(b.cause)) - Number(Group.isFault(a.cause)) || a.name.localeCompare(b.name, "en")
  )
  const cases = [...Map.groupBy(sorted, ({ cause, version }) => `${version} ${cause}`).values()]
  const results = cases.slice(0, maxResults).flatMap((same) =>
    same.slice(0, 1).map((first) => toResult(first, formatList(same.map(({ node }) => node).sort())))
  )
  const rest = cases.slice(maxResults).flat()
  const more = `more members run outside their group: ${formatList([...new Set(rest.map(({ name }) => name))])}`
  return rest.length === 0 ? results : [
    ...results,
    rest.some(({ cause }) => Group.isFault(cause))
      ? Check.warning(check, "more members", more, "`shoal logs --level warn` shows each cause.")
      : Check.pass(check, more)
  ]
}

export const tokens = (
  records: ReadonlyArray<FunctionRecord>,
  listed: ReadonlyArray<Listed>
): Check.Results => {
  const limited = GroupTrust.limitedAmong(listed).map((token) => ProjectGrant.expand(token, records))
  const exceeded = [...limited.length === 0 ? [] : GroupTrust.byGroup(records)].flatMap(([group, members]) =>
    limited.filter((token) => !GroupTrust.isTrustedIn(token, group) && GroupTrust.isExceeded(token, members))
      .map(({ name }) => `${name} (group ${group})`)
  )
  return exceeded.length === 0 ? [] : [{
    check,
    subject: "limited tokens",
    isWarning: true,
    message: `tokens cover only part of a group, whose secrets their code can read: ${formatList(exceeded.sort())}`,
    remedy: "Replace each with a token that covers the group, or move its functions out with " +
      "`shoal update NAME --reset group` and erase their older versions with `shoal remove NAME@VERSION`."
  }]
}
