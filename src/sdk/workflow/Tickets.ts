/** Replaces the tickets of inline runs with jobs. See `Inline`. */
import type * as WorkflowTicket from "../../contract/protocol/WorkflowTicket.ts"
import type { Key } from "../kv/Namespace.ts"
import type * as Execution from "./Execution.ts"
import type { Executions } from "./Executions.ts"
import { isValidName } from "./WorkflowKeys.ts"

/** `stamp` is undefined if no gateway has admitted the ticket, as after an import. */
export type IsLost = (key: string, stamp: Partial<WorkflowTicket.Stamp> | undefined) => boolean

/** A gateway follows only commits, so this is one too. */
export const remove = ({ keys, kv }: Executions, token: string): Promise<void> =>
  kv.transaction((tx) => tx.delete(keys.ticket(token)))

/** Enqueues the job that takes over a run's lock at the time `at`, and deletes its ticket. It is safe to repeat. */
export const exchange = async (
  executions: Executions,
  message: Execution.Message & { readonly takesOver: string },
  at?: number
): Promise<void> => {
  await executions.enqueue(message, at, { idempotencyKey: `ticket/${message.event._tag}/${message.takesOver}` })
  await remove(executions, message.takesOver)
}

/** A function can write anything to its namespace. */
const parse = ({ value }: Key): Execution.Address | undefined => {
  try {
    const { id, workflow }: WorkflowTicket.Ticket = JSON.parse(String(value))
    return isValidName(id) && isValidName(workflow) ? { workflow, id } : undefined
  } catch {
    return undefined
  }
}

/** Gives a job to each execution whose run is lost. */
export const rescue = async (executions: Executions, isLost: IsLost): Promise<void> => {
  const prefix = executions.keys.ticket("")
  for await (const keys of executions.pages(prefix, "text")) {
    const lost = keys.filter(({ metadata, name }) => isLost(name, metadata ?? undefined))
    await Promise.all(lost.map(async (key) => {
      const address = parse(key)
      const takesOver = key.name.slice(prefix.length)
      if (address !== undefined) await exchange(executions, { ...address, event: { _tag: "Recover" }, takesOver })
    }))
  }
}
