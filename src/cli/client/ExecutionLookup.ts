/** Finds the workflow execution that a command names by its ID or its key. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as WorkflowSchemas from "../../platform/api/WorkflowSchemas.ts"
import { CommandError } from "../Failure.ts"
import * as Table from "../output/Table.ts"
import * as AdminClient from "./AdminClient.ts"

/** A node of 0.11.0 sends no key. */
const key = Schema.optionalKey(WorkflowSchemas.Execution.fields.key)

export const Execution = Schema.Struct({ ...WorkflowSchemas.Execution.fields, key })
export type Execution = typeof Execution.Type

export const Detail = Schema.Struct({ ...WorkflowSchemas.Detail.fields, key })
export type Detail = typeof Detail.Type

export interface Selector {
  /** An ID or a key. */
  readonly id: string
  readonly function: string | undefined
  readonly workflow: string | undefined
}

const idPattern = /^\w[\w.-]{0,149}$/
const maxCandidates = 20
const maxQuoted = 100

/** Such a node ignores the parameter `key`, and lists every execution. */
export const isFromOldNode = (execution: Execution): boolean => execution.key === undefined

const findByKey = Effect.fnUntraced(function*(server: URL, { function: name, id, workflow }: Selector) {
  const query = { key: id, function: name, workflow, limit: maxCandidates }
  const all = yield* AdminClient.call(server, "GET /system/executions", { query, reads: Schema.Array(Execution) })
  return all.filter((each) => !isFromOldNode(each))
})

const findById = (server: URL, { function: name, id, workflow }: Selector) =>
  AdminClient.call(server, "GET /system/executions/:id", {
    params: { id },
    query: { function: name, workflow },
    reads: Execution
  }).pipe(Effect.catchIf(({ answer }) => answer?.["reason"] === "no-execution", () => Effect.undefined))

const describeCandidate = ({ function: name, id, state, workflow }: Execution): string =>
  Table.clean(`  ${id} --function ${name} --workflow ${workflow} (${state})`)

/** Fails unless exactly one execution matches. An ID that is not its own execution's key goes first, because a child's
 * key is often its parent's ID. */
export const resolve = Effect.fnUntraced(function*(server: URL, selector: Selector) {
  const matches = yield* findByKey(server, selector)
  const mayBeId = idPattern.test(selector.id) && !matches.some(({ id }) => id === selector.id)
  const identified = mayBeId ? yield* findById(server, selector) : undefined
  if (identified !== undefined) return identified

  const [first] = matches
  const quoted = `"${Table.clean(selector.id.slice(0, maxQuoted))}"`
  if (first === undefined) {
    return yield* new CommandError({
      reason: "no-execution",
      message: `no execution has the ID or key ${quoted}, or it has expired; run \`shoal workflows list\``
    })
  }
  if (
    matches.every((each) =>
      each.id === first.id && each.function === first.function && each.workflow === first.workflow
    )
  ) {
    return first
  }

  return yield* new CommandError({
    reason: "bad-request",
    message: [`several executions have the key ${quoted}:`, ...matches.map(describeCandidate)].join("\n"),
    remedy: "Repeat the command with the ID and flags of one of them."
  })
})
