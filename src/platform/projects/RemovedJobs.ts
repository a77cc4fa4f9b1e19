/** Cancels or reports the jobs that a removed project or preview leaves behind. */
import * as Effect from "effect/Effect"
import * as Number from "effect/Number"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as FunctionRemoval from "../deploy/FunctionRemoval.ts"
import { JobStore } from "../jobs/store/JobStore.ts"
import * as ProjectPages from "./ProjectPages.ts"
import * as Projects from "./Projects.ts"

/** Finds the names that a rollback of this project can bring back, and those that another project's rollback can. */
const findFormer = Effect.fnUntraced(function*(owner: ProjectNames.Owner) {
  const own = new Set<string>()
  const foreign = new Set<string>()
  for (const { name, options } of yield* ProjectPages.versions) {
    if (ProjectNames.isSame(options?.project, owner)) own.add(name)
    else if (options?.project !== undefined) foreign.add(name)
  }
  return { own, foreign }
})

/** A preview's jobs are always cancelled. `members` are the functions that were just removed. The history adds those of
 * earlier attempts. A job does not record its project, so one whose function two projects have had is only reported. */
export const settle = Effect.fnUntraced(
  function*(owner: ProjectNames.Owner, members: ReadonlyArray<string>, cancelsJobs: boolean) {
    const deployed = new Set<string>((yield* Projects.liveVersions).map(({ name }) => name))
    const former = cancelsJobs ? yield* findFormer(owner) : { own: new Set<string>(), foreign: new Set<string>() }
    const selected = new Set(cancelsJobs ? members : []).union(former.own.difference(former.foreign))
    const isCancelled = (name: string): boolean =>
      !deployed.has(name) && (selected.has(name) || ProjectNames.isSame(ProjectNames.previewOf(name), owner))

    const queues = (yield* (yield* JobStore).counts("cluster")).map(({ queue }) => queue).filter(isCancelled)
    const cancelledJobs = Number.sumAll(yield* Effect.forEach(queues, FunctionRemoval.cancelJobs))
    const warnings = yield* FunctionRemoval.warnOfJobs([...members, ...former.own.difference(deployed)])
    return { cancelledJobs, warnings }
  }
)
