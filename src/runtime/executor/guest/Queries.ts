/** Answers the node's queries, for a separate instance and for a group alike. */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as Requests from "../channel/Requests.ts"

/** The function that a query is about. */
export interface Subject {
  /** Whether it has no background work. */
  readonly isIdle: boolean
  /** Whether nothing but a call can wake it. */
  readonly isDormant: boolean
  readonly tasks: Executor.Tasks
}

/** Returns the trailer of the response. `subject` is undefined for a member that has been unloaded. */
export const answer = (query: Requests.Query, subject: Subject | undefined): Uint8Array => {
  switch (query._tag) {
    case "IsIdle":
      // An unloaded member has no work left to wait for.
      return encode(subject?.isIdle ?? true)
    case "CountTasks": {
      const { overdue = 0, running = 0 } = subject?.tasks ?? {}
      return Buffer.from(`${running} ${overdue}`)
    }
    case "IsDormant":
      return encode(subject?.isDormant ?? false)
  }
}

const encode = (holds: boolean): Uint8Array => Buffer.from(holds ? Requests.yes : Requests.no)
