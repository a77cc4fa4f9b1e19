/** Reports deploys and removals that were overridden by a concurrent deploy. */
import * as Effect from "effect/Effect"
import * as Manifest from "../../../contract/Manifest.ts"
import type { FunctionRecord } from "../../catalog/CatalogState.ts"
import * as Conflicts from "../../catalog/Conflicts.ts"
import * as Check from "./Check.ts"

type Conflict = Conflicts.Conflict & { readonly name: string }

const check = "conflicts"
/** The number of records to examine before yielding to the event loop. */
const batchSize = 256

const short = (version: string): string => version.slice(0, 12)

const describe = ({ alias, lost, name, serving }: Conflict): string => {
  const target = alias === Manifest.live ? name : `${name}:${alias}`
  const loser = lost === undefined ? "removal" : `deploy of ${short(lost)}`
  return `${target} is serving ${short(serving)}, which overrode a concurrent ${loser}`
}

const remedyFor = ({ alias, lost, name, serving }: Conflict): string => {
  if (alias !== Manifest.live) return `Deploy or roll back ${name} to clear this conflict.`
  const other = lost === undefined
    ? `remove the function again with \`shoal remove ${name}\``
    : `switch with \`shoal rollback ${name}@${short(lost)}\``
  return `Keep the current version with \`shoal rollback ${name}@${short(serving)}\`, or ${other}.`
}

export const examine = Effect.fnUntraced(function*(
  records: ReadonlyArray<FunctionRecord>
): Effect.fn.Return<Check.Results> {
  const conflicts: Array<Conflict> = []
  for (const [i, record] of records.entries()) {
    for (const conflict of Conflicts.of(record)) conflicts.push({ ...conflict, name: record.name })
    if (i % batchSize === 0) yield* Effect.yieldNow
  }
  const problems = conflicts.map((each) =>
    Check.failure(check, `${each.name} ${each.alias}`, describe(each), remedyFor(each))
  )
  return Check.orPass(problems, check, "no conflicting deploys")
})
