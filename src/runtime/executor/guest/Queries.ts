/** Answers the node's queries, for a separate instance and for a group alike. */
import * as Requests from "../channel/Requests.ts"
import * as LocalServer from "./LocalServer.ts"

/** The function that a query is about. */
export interface Subject {
  /** Whether it has no background work. */
  readonly isIdle: boolean
  /** Whether nothing but a call can wake it. */
  readonly isDormant: boolean
}

/** Returns the trailer of the response. `subject` is undefined for a member that has been unloaded. */
export const answer = (query: Requests.Query, subject: Subject | undefined): Uint8Array => {
  switch (query._tag) {
    case "UseLocalListener":
      return LocalServer.activate()
    case "IsIdle":
      // An unloaded member has no work left to wait for.
      return encode(subject?.isIdle ?? true)
    case "IsDormant":
      return encode(subject?.isDormant ?? false)
  }
}

const encode = (holds: boolean): Uint8Array => Buffer.from(holds ? Requests.yes : Requests.no)
