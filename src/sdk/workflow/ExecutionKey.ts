/** An execution's key is its user's name for it: an Effect workflow's idempotency key, or a plain instance's ID.
 *
 * Both APIs derive the ID from the key, so a lookup needs no index. The stored key is only for display. */
import type * as Execution from "./Execution.ts"
import { abridge, isValidName } from "./WorkflowKeys.ts"

export type Candidate = Execution.Address & Pick<Execution.Execution, "api">

const maxBytes = 200

/** Repeats Effect's `Workflow.executionId`, which needs a payload. Effect cannot change it, because IDs are persisted. */
const hash = (workflow: string, key: string): string =>
  process.getBuiltinModule("node:crypto").hash("sha256", `${workflow.length}:${workflow}:${key}`).slice(0, 32)

export const toDisplay = (key: string): string => abridge(key, maxBytes)

/** Returns the key to store for an Effect workflow. It has none unless the key leads to its ID, which is not the case if
 * its caller has chosen the ID, or if its key is random. */
export const toStored = ({ id, workflow }: Execution.Address, key: string): string | undefined =>
  hash(workflow, key) === id ? toDisplay(key) : undefined

/** Lists the addresses that a workflow's execution with this key would have under each API. */
export const candidatesOf = (workflow: string, key: string): ReadonlyArray<Candidate> => [
  { workflow, id: hash(workflow, key) },
  ...isValidName(key) ? [{ workflow, id: key, api: "plain" } as const] : []
]
