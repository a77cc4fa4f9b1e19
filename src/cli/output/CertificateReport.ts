/** Formats certificate statuses for `shoal cert list` and `shoal domains`. */
import { describeProblem, type Listed } from "../../platform/certificates/CertificateSchemas.ts"
import * as Report from "./Report.ts"
import type * as Table from "./Table.ts"

const maxProblems = 10

export const statusCell = ({ error, inUse, status }: Listed): Table.Cell => {
  if (!inUse) return `${status} (unused)`
  if (status === "valid") {
    return error === null
      ? { text: status, color: "green" }
      : { text: "renewal failed", color: "yellow" }
  }
  return { text: status, color: status === "pending" || status === "expiring" ? "yellow" : "red" }
}

export const timeCell = (time: string | null): string => time === null ? "-" : Report.time(time)

/** Explains each problem in a paragraph, to be printed below the table. */
export const problems = (all: ReadonlyArray<Listed>): string => {
  const paragraphs = new Set(all.flatMap((each) => {
    const problem = describeProblem(each)
    return problem === undefined ? [] : [`\n\n${problem}\n  ${each.remedy}`]
  }))
  const more = paragraphs.size - maxProblems
  return [...paragraphs].slice(0, maxProblems).join("") +
    (more > 0 ? `\n\nand ${more} more; use --json to see all` : "")
}
