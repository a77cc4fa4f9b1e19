/** Attributes a problem to the live version, a canary or an alias. PURE. */
import * as Aliases from "../../catalog/Aliases.ts"
import type * as Check from "./Check.ts"

export interface Culprit {
  readonly name: string
  readonly version: string
  /** Undefined for the live version. */
  readonly alias?: string | undefined
}

export const describe = ({ alias, version }: Culprit): string => {
  const role = alias === undefined ? "" : alias === Aliases.rollout ? "the canary, " : `the alias ${alias}, `
  return `${role}version ${version.slice(0, 12)}`
}

/** A fault of an alias has its own subject, so that it does not hide a later one of the live version. */
export const assign = ({ alias, name, version }: Culprit, problem: Check.Problem): Check.Problem => {
  const blamed = { ...problem, function: name, version }
  if (alias === undefined) return blamed
  const advice = alias === Aliases.rollout
    ? `\`shoal rollout ${name} abort\` returns all calls to the live version.`
    : `This concerns ${name}:${alias}, not the live version.`
  return { ...blamed, subject: `${problem.subject} (${alias})`, remedy: `${problem.remedy} ${advice}` }
}
