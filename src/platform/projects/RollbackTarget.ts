/** Chooses the revision that a rollback returns to, and the part of the project that it may change. */
import * as Effect from "effect/Effect"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import * as Values from "../stored/Values.ts"
import * as Description from "./Description.ts"
import * as KeptVariables from "./KeptVariables.ts"
import * as ProjectHistory from "./ProjectHistory.ts"
import * as ProjectPages from "./ProjectPages.ts"
import * as ProjectRecord from "./ProjectRecord.ts"

type Record = ProjectRecord.ProjectRecord

/** The changes of one deploy. */
export interface Scope {
  /** The deploy's log. */
  readonly pages: ReadonlyArray<number>
  readonly functions: ReadonlySet<string>
  readonly domains: ReadonlySet<string>
  /** The deploy's result, unless it was interrupted or its step is bare. */
  readonly result: Description.Description | undefined
}

export interface Target {
  readonly revision: number
  /** Undefined if the whole revision is restored. */
  readonly scope: Scope | undefined
}

const reject = ({ owner }: Record, problem: string): AdminError.AdminError =>
  AdminError.of("no-version", `${ProjectNames.describe(owner)} ${problem}`)

/** A log also has the functions that only gained or lost a domain, so it is compared with the deploy's result. */
const scopeOf = Effect.fnUntraced(function*(record: Record, pages: ReadonlyArray<number>) {
  const log = yield* ProjectPages.read(record, pages)
  const step = ProjectRecord.origins(record).find((each) => pages.length > 0 && each.pages[0] === pages[0])
  const result = step === undefined || Values.isBareStep(step)
    ? undefined
    : yield* ProjectHistory.resultOf(record, step)

  const before = Description.undo(Description.empty, log)
  const isChanged = (name: string): boolean =>
    result === undefined || !KeptVariables.isSameApart(result.functions.get(name), before.functions.get(name))
  const functions = new Set(log.map(({ name }): string => name).filter(isChanged))
  const domains = new Set(log.flatMap((entry) => entry.domains.map(({ domain }) => domain)))
  return { pages, functions, domains, result } satisfies Scope
})

/** A first deploy may have replaced functions that were restored from a backup, or deployed on their own. */
const describeUndoing = Effect.fnUntraced(function*(record: Record, { functions, pages }: Scope) {
  const before = Description.undo(Description.empty, yield* ProjectPages.read(record, pages))
  const replaced = [...functions].filter((name) => before.functions.has(name))
  const effects = [
    ...replaced.length > 0 ? [`return to the earlier code of ${abridge(replaced, 10)}`] : [],
    ...replaced.length < functions.size ? ["remove the functions that it added"] : []
  ]
  return effects.map((effect) => `, and ${effect}`).join("")
})

const undoLatestDeploy = Effect.fnUntraced(function*(record: Record) {
  for (const step of ProjectRecord.lineage(record).toReversed()) {
    if (step.cause === "manual") continue
    const scope = yield* scopeOf(record, step.pages)
    if (Values.isIdleStep(step, scope.functions.size + scope.domains.size)) continue

    const revision = ProjectRecord.parentOf(record, step)
    const wasFirst = revision === 0 || ProjectRecord.isRemoval(record, revision)
    if (wasFirst && !step.isRemoval) {
      const effects = yield* describeUndoing(record, scope)
      return yield* reject(record, `is at its first deploy: to undo that too${effects}, pass --to ${revision}`)
    }
    return { revision, scope } satisfies Target
  }
  return yield* reject(record, "has no earlier deploy to return to: deploy an earlier commit instead")
})

/** By default, a rollback undoes an interrupted deploy, finishes an interrupted rollback, or undoes the latest deploy
 * that changed something. */
export const choose = Effect.fnUntraced(function*(record: Record, wanted: number | undefined) {
  if (record.isRemoved || !ProjectRecord.hasHistory(record)) {
    return yield* reject(record, "has no history; `shoal projects` lists the projects")
  }

  const known = ProjectRecord.reachable(record)
  if (wanted !== undefined) {
    if (known.includes(wanted)) return { revision: wanted, scope: undefined } satisfies Target
    return yield* reject(record, `has no revision ${wanted}: choose one of ${known.join(", ")}`)
  }

  const open = ProjectRecord.unfinished(record)
  if (open === undefined) return yield* undoLatestDeploy(record)

  const revision = open.cause === "rollback" ? open.number : ProjectRecord.current(record)
  const pages = open.state === "deploying" ? open.pages : open.undoes
  return { revision, scope: pages && (yield* scopeOf(record, pages)) } satisfies Target
})
