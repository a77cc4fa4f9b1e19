/** Records which process groups use a volume, so that a snapshot can pause them.
 *
 * The records are empty files in a directory beside the volume, which sandboxes cannot see. Both nodes that share a disk
 * during an upgrade use it. A record names its process exactly, so one that is left by a crash matches no later one. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Signal from "../../../library/os/Signal.ts"

const hasProc = process.platform === "linux"

export const directoryOf = (root: string): string => `${root}.users`

/** Returns an empty string if the process has exited. */
export const readProc = (path: string): string => {
  try {
    return Fs.readFileSync(`/proc/${path}`, "latin1")
  } catch {
    return ""
  }
}

/** `task` is the path of a process or a thread under `/proc`. */
export const statusOf = (task: number | string) => {
  const stat = readProc(`${task}/stat`)
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ")
  return { state: fields[0] ?? "", parent: Number(fields[1]), group: Number(fields[2]), startTime: fields[19] ?? "" }
}

/** Records a child of this process, and returns a function that deletes the record. */
export const add = (root: string, leader: number): () => void => {
  const file = Path.join(directoryOf(root), [leader, process.pid, statusOf(leader).startTime].join("-"))
  Fs.mkdirSync(directoryOf(root), { recursive: true })
  Fs.writeFileSync(file, "")
  return () => Fs.rmSync(file, { force: true })
}

/** Lists the leaders of the groups, and deletes the records of those that have ended. */
export const list = (root: string): ReadonlyArray<number> =>
  (Fs.existsSync(directoryOf(root)) ? Fs.readdirSync(directoryOf(root)) : []).flatMap((name) => {
    const [leader = 0, supervisor = 0] = name.split("-").map(Number)
    const { parent, startTime } = statusOf(leader)
    // The rest of a group may outlive its leader while it shuts down.
    const isRunning = leader > 1 && Signal.sendToGroup(leader, 0) &&
      (hasProc && startTime !== "" ? name === [leader, parent, startTime].join("-") : Signal.send(supervisor, 0))
    if (!isRunning) Fs.rmSync(Path.join(directoryOf(root), name), { force: true })
    return isRunning ? [leader] : []
  })
