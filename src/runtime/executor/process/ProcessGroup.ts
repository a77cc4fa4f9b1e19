/** Signals an app's process group, and measures it along with everything else that it has started. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import process from "node:process"
import * as KernelFiles from "../../../os/process/KernelFiles.ts"
import * as ProcessStat from "../../../os/process/ProcessStat.ts"
import * as Signal from "../../../os/process/Signal.ts"
import * as MemoryFiles from "./MemoryFiles.ts"
import * as ProcessTree from "./ProcessTree.ts"

const hasProc = process.platform === "linux"

/** Returns false if the group no longer exists. */
export const signal = Signal.sendToGroup

const read = (pid: number, file: string): string => KernelFiles.read(`/proc/${pid}/${file}`)

const sum = (values: ReadonlyArray<number>): number => values.reduce((total, value) => total + (value || 0), 0)

/** The init process of each group that is a sandbox, by leader. The start time tells it from a later process with the
 * same ID. */
const inits = new Map<number, { readonly pid: number; readonly started: string }>()

/** Marks a group as a sandbox. Its members are then all descendants of `init`, even those that have left the group. */
export const enclose = (leader: number, init: number): void =>
  void inits.set(leader, { pid: init, started: ProcessStat.read(init).started })

/** Kills a sandbox's init process. Returns false once that has exited, which it does after all of its descendants. */
export const killEnclosed = (leader: number): boolean => {
  const init = inits.get(leader)
  const stat = init && ProcessStat.read(init.pid)
  const isSame = init !== undefined && init.started !== "" && stat?.started === init.started
  if (isSame && stat.state !== "Z" && Signal.send(init.pid, "SIGKILL")) return true
  inits.delete(leader)
  return false
}

/** Finds the first child of a sandbox's init process. Its ID is normally among the next few, which saves a scan. */
export const findCommand = (leader: number): number | undefined => {
  const init = inits.get(leader)?.pid
  if (init === undefined) return undefined
  const isChild = (pid: number): boolean => ProcessStat.read(pid).parent === init
  return Array.from({ length: 64 }, (_, index) => init + 1 + index).find(isChild) ?? membersOf(leader, 0).find(isChild)
}

const trees = new Map<number, ProcessTree.Tree>()
/** Its value is the directory of one instance or command. */
const markVariable = "SHOAL_APP_ROOT"
/** The marks that have been read, by process ID and start time. */
let marks = new Map<string, string | undefined>()

/** Counts a group's descendants as its members until `killTree`, even those that leave it. A sandbox needs no help. */
export const follow = (leader: number, env: Readonly<Record<string, string | undefined>>): void =>
  void trees.set(leader, ProcessTree.make(leader, env[markVariable]))

/** Kills the members of a followed group. It repeats, because a process may fork just before it is killed. */
export const killTree = (leader: number): void => {
  const killed = new Set<number>()
  for (let round = 0; round < 8 && trees.has(leader); round++) {
    const members = membersOf(leader, 0).filter((pid) => !killed.has(pid))
    if (members.length === 0) break
    for (const pid of members) if (killed.add(pid)) Signal.send(pid, "SIGKILL")
  }
  trees.delete(leader)
}

const indexTrees = (stats: ReadonlyMap<number, ProcessStat.ProcessStat>): ProcessTree.Table => {
  // An orphan is adopted by one of this process's ancestors.
  const adopters = new Set([Number(stats.get(process.pid)?.parent)])
  for (const pid of adopters) adopters.add(stats.get(pid)?.parent ?? 1)
  const known = marks
  const current: typeof marks = new Map()
  marks = current
  const running = [...stats].filter(([, { state }]) => state !== "Z" && state !== "")
    .map(([pid, { parent, session }]) => ({ pid, parent, session }))
  return ProcessTree.index(running, ({ parent, pid }) => {
    if (!adopters.has(parent)) return undefined
    const key = `${pid} ${stats.get(pid)?.started}`
    const mark = known.has(key) ? known.get(key) : readMark(pid)
    current.set(key, mark)
    return mark
  })
}

const readMark = (pid: number): string | undefined => {
  const entry = read(pid, "environ").split("\0").find((each) => each.startsWith(`${markVariable}=`))
  return entry && Buffer.from(entry.slice(markVariable.length + 1), "latin1").toString()
}

let scan = { at: -Infinity, groups: new Map<number, Array<number>>(), sessions: new Map<number, number>() }

/** Lists a group's running processes. All groups share one scan of the process table. */
export const membersOf = (leader: number, maxAgeMs = 2000): ReadonlyArray<number> => {
  if (hasProc && performance.now() - scan.at >= maxAgeMs) {
    const pids = Fs.readdirSync("/proc").map(Number).filter(Number.isInteger)
    const stats = new Map(pids.map((pid) => [pid, ProcessStat.read(pid)]))
    const groups = Map.groupBy(pids, (pid) => stats.get(pid)?.state === "Z" ? 0 : Number(stats.get(pid)?.group))
    const children = Map.groupBy(inits.size > 0 ? pids : [], (pid) => stats.get(pid)?.parent)
    for (const [group, init] of inits) {
      const descendants = new Set(children.get(init.pid))
      for (const pid of descendants) children.get(pid)?.forEach((child) => descendants.add(child))
      groups.set(group, [...descendants])
    }
    const table = trees.size > 0 ? indexTrees(stats) : undefined
    if (table !== undefined) {
      for (const [group, tree] of trees) groups.set(group, ProcessTree.update(tree, table))
    }
    scan = { at: performance.now(), groups, sessions: new Map([...stats].map(([pid, { session }]) => [pid, session])) }
  }
  return scan.groups.get(leader) ?? []
}

/** Returns the session that a process had when `membersOf` last listed it. */
export const sessionOf = (pid: number): number | undefined => scan.sessions.get(pid)

const withLeader = (leader: number): ReadonlyArray<number> => [...new Set([leader, ...membersOf(leader)])]

/** Checks whether any process in the group is still running. Zombies do not count, because they are never reaped in a
 * container without an init process. */
export const isRunning = (leader: number): boolean =>
  signal(leader, 0) && (!hasProc || membersOf(leader, 0).some((pid) => ProcessStat.read(pid).group === leader))

/** Returns the group's total CPU time, or 0 outside Linux. */
export const cpuMs = (leader: number): number => sum(withLeader(leader).map((pid) => ProcessStat.read(pid).cpuMs))

export interface Activity {
  /** The CPU time used so far. */
  readonly cpuMs: number
  /** Whether it is running, or waiting for a CPU. */
  readonly isRunnable: boolean
}

const toActivity = (stats: ReadonlyArray<ProcessStat.ProcessStat>): Activity | undefined =>
  stats.every(({ state }) => state === "") ? undefined : {
    cpuMs: sum(stats.map(({ cpuMs }) => cpuMs)),
    isRunnable: stats.some(({ state }) => state === "R")
  }

/** Measures a group's use of the CPU, on Linux. */
export const activityOf = (leader: number): Activity | undefined =>
  toActivity([...new Set([leader, ...membersOf(leader, 500)])].map(ProcessStat.read))

export const threadActivityOf = (thread: number): Activity | undefined =>
  toActivity([ProcessStat.read(`${thread}/task/${thread}`)])

const residentBytes = (leader: number): Promise<number> =>
  new Promise((resolve) =>
    execFile("ps", ["-o", "rss=", "-g", String(leader)], (_, output) => {
      resolve(1024 * sum(output.split("\n").map(Number)))
    })
  )

/** The last exact measurement of a group: when it was taken, the fast one at that time, and their difference. */
export interface Sharing {
  at: number
  resident: number
  sharedBytes: number
  /** When the group was last found to hold no memory files. */
  withoutFilesAt: number
}

export const makeSharing = (): Sharing => ({ at: -Infinity, resident: 0, sharedBytes: 0, withoutFilesAt: -Infinity })

const sharingMs = 30_000
const filesMs = 3000

const sumFields = (members: ReadonlyArray<number>, file: string, fields: RegExp): number =>
  1024 * sum(members.flatMap((pid) => Array.from(read(pid, file).matchAll(fields), ([, kb]) => Number(kb))))

/** Measures the part of the group's memory files that its mapped shared memory cannot account for. */
const unmappedBytes = (members: ReadonlyArray<number>, sharing: Sharing): number => {
  if (performance.now() - sharing.withoutFilesAt < filesMs) return 0
  const held = MemoryFiles.bytesOf(members)
  if (held > 0) return Math.max(0, held - sumFields(members, "status", /^RssShmem:\s*(\d+)/gm))
  sharing.withoutFilesAt = performance.now()
  return 0
}

/** Returns the group's memory use. On Linux, that is its private and shared memory, without the files that it has mapped
 * from a disk. The fast measurement counts a shared page once per mapping, so it is corrected by a slower one. That is
 * repeated when the group's size has changed, now and then, and whenever it could decide whether the group is above
 * `limit`. */
export const memoryBytes = async (leader: number, limit: number, sharing = makeSharing()): Promise<number> => {
  if (!hasProc) return residentBytes(leader)
  const members = withLeader(leader)
  const unmapped = unmappedBytes(members, sharing)
  const resident = sumFields(members, "status", /^Rss(?:Anon|Shmem):\s*(\d+)/gm)
  if (members.length === 1 && resident + unmapped <= limit) return resident + unmapped
  const hasChanged = Math.abs(resident - sharing.resident) > sharing.resident / 8
  if (resident + unmapped > limit || hasChanged || performance.now() - sharing.at >= sharingMs) {
    const exact = sumFields(members, "smaps_rollup", /^Pss_(?:Anon|Shmem):\s*(\d+)/gm) || resident
    Object.assign(sharing, { at: performance.now(), resident, sharedBytes: resident - exact })
  }
  return Math.max(0, resident - sharing.sharedBytes) + unmapped
}
