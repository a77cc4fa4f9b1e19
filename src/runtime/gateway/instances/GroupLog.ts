/** Logs the members that leave their group, and the failures of a group's process. */
import * as Group from "../../../contract/protocol/Group.ts"
import type { Owner } from "./InstanceSet.ts"

export const make = (log: Owner["log"]): Group.Listener => ({
  onSeparation: ({ cause, detail, group, name, version }) => {
    const fields = { function: name, version, group, cause: detail }
    if (Group.isFault(cause)) log("warn", "moved a misbehaving function out of its group", fields)
    else log("info", "moved a function out of its group", fields)
  },
  onFailure: (failure) => log("warn", "replacing the process of a group", { ...failure }),
  onLine: (group, message) => log("warn", "a group wrote a line that belongs to no member", { group, message })
})
