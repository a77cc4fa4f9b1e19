/** Reports the workflow executions that have failed with a defect, cannot continue, or should have by now. */
import * as Effect from "effect/Effect"
import { pluralize } from "../../../os/text/Phrase.ts"
import * as Overview from "../../../sdk/workflow/Overview.ts"
import * as Owners from "../../workflows/Owners.ts"
import * as WorkflowMetrics from "../../workflows/WorkflowMetrics.ts"
import * as Check from "./Check.ts"

type Owner = Effect.Success<ReturnType<typeof Owners.find>>[number]

const check = "workflows"
/** Twice the longest delay of a retry. */
const overdueMs = 10 * 60_000
/** A deploy or a failover can cost a run or two. */
const maxAttempts = 3
/** The index has the oldest runs and the earliest timers first. */
const sampleSize = 100

const describeStuck = (name: string, { attempts, id, problem, workflow }: Overview.Listed): Check.Problem => {
  const subject = `${name} ${workflow} stuck`
  const start = `the workflow ${workflow} of ${name} has stuck executions, such as ${id}`
  return attempts < maxAttempts && problem === undefined
    ? Check.failure(
      check,
      subject,
      `${start}, whose job is lost or far behind`,
      `Check \`shoal jobs\`, and run \`shoal workflows wake ${name}\`.`
    )
    : Check.failure(
      check,
      subject,
      `${start}: ${problem ?? "its instance keeps stopping"}`,
      `Run \`shoal workflows show ${id} --function ${name}\`. It is retried until you fix the cause, or cancel it.`
    )
}

const findStuck = async ({ executions, live }: Owner, workflow: string): Promise<Overview.Listed | undefined> => {
  const before = executions.now() - overdueMs
  const read = async (state: "running" | "waiting") =>
    (await Overview.list(executions, { workflow, states: [state], limit: sampleSize })).items
  const isIdle = ({ activeAt, since }: Overview.Listed): boolean =>
    Math.max(activeAt, since) < before - (live?.limits.timeoutMs ?? 0)
  return (await read("running")).find((each) => each.attempts >= maxAttempts || isIdle(each)) ??
    (await read("waiting")).find(({ wakeAt = Infinity }) => wakeAt < before)
}

/** A typed error is part of a workflow's contract, so only defects are reported. The index has those first. */
const examineFailed = async (
  { executions, function: name }: Owner,
  workflow: string
): Promise<ReadonlyArray<Check.Problem>> => {
  const { items } = await Overview.list(executions, { workflow, states: ["failed"], limit: sampleSize })
  const failed = items.filter(({ isDefect }) => isDefect === true)
  const id = failed[0]?.id
  if (id === undefined) return []

  const amount = `${failed.length === sampleSize ? "at least " : ""}${pluralize(failed.length, "execution")}`
  const message = `${amount} of the workflow ${workflow} of ${name} failed with a defect, such as ${id}`
  const remedy = `Run \`shoal workflows show ${id} --function ${name}\`, and fix the cause. ` +
    "Then run `shoal workflows retry ID`, or `shoal workflows cancel ID` to dismiss it."
  return [Check.failure(check, `${name} ${workflow} failed`, message, remedy)]
}

const examineOwner = async (owner: Owner): Promise<ReadonlyArray<Check.Problem>> => {
  const { executions, function: name, live } = owner
  const handlers = live && await Overview.listHandlers(executions, live.version)
  const problems: Array<Check.Problem> = []
  for (const [workflow, counts] of Map.groupBy(owner.counts, (each) => each.workflow)) {
    if (counts.some(({ state }) => state === "failed")) problems.push(...await examineFailed(owner, workflow))
    const unfinished = Owners.countUnfinished(counts)
    if (unfinished === 0) continue

    if (handlers?.includes(workflow) !== true) {
      const message = `the live version of ${name} lacks the workflow ${workflow}, which has ${
        pluralize(unfinished, "unfinished execution")
      }`
      const remedy =
        "They wait until you deploy a version that has it. To end one, run `shoal workflows cancel ID --force`."
      problems.push(Check.failure(check, `${name} ${workflow} missing`, message, remedy))
      continue
    }

    const stuck = await findStuck(owner, workflow)
    if (stuck !== undefined) problems.push(describeStuck(name, stuck))
    const suspended = counts.find(({ state }) => state === "suspended")?.count ?? 0
    if (suspended === 0) continue

    const message = `the workflow ${workflow} of ${name} has ${pluralize(suspended, "suspended execution")}`
    const remedy = `Run \`shoal workflows list ${name} --state suspended\`, and resume or cancel each.`
    problems.push(Check.warning(check, `${name} ${workflow} suspended`, message, remedy))
  }
  return problems.map((problem) => Check.about(name, problem))
}

/** Returns nothing if the cluster has no executions. */
export const examine = Effect.gen(function*() {
  const owners = yield* Owners.find()
  yield* WorkflowMetrics.publish(owners)
  const problems = yield* Effect.forEach(owners, (owner) => Owners.attempt(() => examineOwner(owner)))
  return owners.length === 0 ? [] : Check.orPass(problems.flat(), check, "no execution is stuck")
}).pipe(
  Effect.timeout("5 seconds"),
  Effect.catch(({ message }) =>
    Effect.succeed<Check.Results>([
      Check.warning(
        check,
        "store",
        `cannot read the workflows: ${message || "the store is slow"}`,
        "Run `shoal kv status`."
      )
    ])
  )
)
