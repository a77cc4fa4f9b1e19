/** Reports the members that run outside their group, and the tokens that cover only part of a group. PURE.
 *
 * A separated member keeps serving, so a finding is at most a warning. Invariants: M5 (the findings are bounded). */
import { formatList } from "../../api/NameList.ts"
import type * as Schemas from "../../api/Schemas.ts"
import type { FunctionRecord } from "../../catalog/CatalogState.ts"
import * as Group from "../../functions/protocol/Group.ts"
import * as GroupTrust from "../../tokens/GroupTrust.ts"
import type { Listed } from "../../tokens/TokenSchemas.ts"

const check = "groups"
const maxFindings = 50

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

const toFinding = ({ cause, detail, group, name, version }: Separated, nodes: string): Schemas.Finding => {
  const text = `${name}@${version.slice(0, 12)} runs outside the group ${group} on ${nodes} (${cause}): ${detail}`
  if (!Group.isFault(cause)) return { check, isWell: true, text: `${text}. ${advice[cause](name)}`, remedy: null }
  const remedy = `${advice[cause](name)}. A new version gets another chance in the group, and ` +
    `\`shoal update ${name} --reset group\` keeps it out.`
  return { check, isWell: true, text, remedy }
}

/** Returns one finding for each version and cause, with the faults first. */
export const separations = (all: ReadonlyArray<Separated>): ReadonlyArray<Schemas.Finding> => {
  const sorted = all.toSorted((a, b) =>
    Number(Group.isFault(b.cause)) - Number(Group.isFault(a.cause)) || a.name.localeCompare(b.name, "en")
  )
  const cases = [...Map.groupBy(sorted, ({ cause, version }) => `${version} ${cause}`).values()]
  const findings = cases.slice(0, maxFindings).flatMap((same) =>
    same.slice(0, 1).map((first) => toFinding(first, formatList(same.map(({ node }) => node).sort())))
  )
  const rest = cases.slice(maxFindings).flat()
  return rest.length === 0 ? findings : [...findings, {
    check,
    isWell: true,
    text: `more members run outside their group: ${formatList([...new Set(rest.map(({ name }) => name))])}`,
    remedy: rest.some(({ cause }) => Group.isFault(cause)) ? "`shoal logs --level warn` shows each cause." : null
  }]
}

export const tokens = (
  records: ReadonlyArray<FunctionRecord>,
  listed: ReadonlyArray<Listed>
): ReadonlyArray<Schemas.Finding> => {
  const limited = GroupTrust.limitedAmong(listed)
  const exceeded = [...limited.length === 0 ? [] : GroupTrust.byGroup(records)].flatMap(([group, members]) =>
    limited.filter((token) => GroupTrust.isExceeded(token, members)).map(({ name }) => `${name} (group ${group})`)
  )
  return exceeded.length === 0 ? [] : [{
    check,
    isWell: true,
    text: `tokens cover only part of a group, whose secrets their code can read: ${formatList(exceeded.sort())}`,
    remedy: "Replace each with a token that covers the group, or move its functions out with " +
      "`shoal update NAME --reset group` and erase their older versions with `shoal remove NAME@VERSION`."
  }]
}
