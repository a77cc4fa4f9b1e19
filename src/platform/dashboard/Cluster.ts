/** The state of the cluster that every view needs. */
import type * as Schemas from "../api/Schemas.ts"
import * as Resource from "./Resource.ts"

export interface Cluster {
  readonly status: Schemas.Status
  readonly members: ReadonlyArray<Schemas.Member>
  /** Changes when a node fails, leaves or starts, which makes the results of slow checks obsolete. */
  readonly revision: string
}

/** Returns undefined until it has loaded. */
export const read = (): Cluster | undefined => {
  const { value: status } = Resource.read("GET /system/status", {})
  const { value: members } = Resource.read("GET /system/members", {})
  if (status === undefined || members === undefined) return undefined
  return {
    status,
    members,
    revision: members.map(({ id, startedAt, status }) => `${id} ${status} ${startedAt}`).join()
  }
}
