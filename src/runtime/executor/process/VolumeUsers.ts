/** Records which process groups use a volume, so that a snapshot can pause them.
 *
 * The records are files in a directory beside the volume, which sandboxes cannot see. Both nodes that share a disk
 * during an upgrade use it. A record names its process exactly, so one that is left by a crash matches no later one. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as KernelFiles from "../../../os/process/KernelFiles.ts"
import * as ProcessStat from "../../../os/process/ProcessStat.ts"
import * as Signal from "../../../os/process/Signal.ts"

const hasProc = process.platform === "linux"

export interface User {
  readonly leader: number
  /** The directory of a cgroup that holds the group, its descendants and nothing else. */
  readonly cgroup: string | undefined
}

export const directoryOf = (root: string): string => `${root}.users`

/** Records a child of this process, and returns a function that deletes the record. */
export const add = (root: string, leader: number, cgroup?: string): () => void => {
  const file = Path.join(directoryOf(root), [leader, process.pid, ProcessStat.read(leader).started].join("-"))
  Fs.mkdirSync(directoryOf(root), { recursive: true })
  Fs.writeFileSync(file, cgroup ?? "", "latin1")
  return () => Fs.rmSync(file, { force: true })
}

/** Lists the groups, and deletes the records of those that have ended. */
export const list = (root: string): ReadonlyArray<User> =>
  (Fs.existsSync(directoryOf(root)) ? Fs.readdirSync(directoryOf(root)) : []).flatMap((name) => {
    const [leader = 0, supervisor = 0] = name.split("-").map(Number)
    const { parent, started: startTime } = ProcessStat.read(leader)
    // The rest of a group may outlive its leader while it shuts down.
    const isRunning = leader > 1 && Signal.sendToGroup(leader, 0) &&
      (hasProc && startTime !== "" ? name === [leader, parent, startTime].join("-") : Signal.send(supervisor, 0))
    const file = Path.join(directoryOf(root), name)
    if (!isRunning) Fs.rmSync(file, { force: true })
    return isRunning ? [{ leader, cgroup: KernelFiles.read(file) || undefined }] : []
  })
