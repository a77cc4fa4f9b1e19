/** The entry point of an executor host, a process with one worker thread per function instance.
 *
 * The main thread only spawns, monitors and kills workers, and it imports few modules so that it starts quickly. It
 * exits shortly after the node process disconnects.
 *
 * Invariants: F2 (where possible, only the worker that exceeds its memory limit is killed), M5 (queues, tables and
 * timers are bounded). */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { Worker } from "node:worker_threads"
import * as OpenFiles from "../../os/process/OpenFiles.ts"
import * as ProcessStat from "../../os/process/ProcessStat.ts"
import * as IdleHeap from "../../os/v8/IdleHeap.ts"
import * as Control from "./channel/Control.ts"
import * as Autogroup from "./host/Autogroup.ts"
import * as Limits from "./host/Limits.ts"
import * as MemoryWatch from "./host/MemoryWatch.ts"
import * as Priority from "./host/Priority.ts"
import * as WorkerSource from "./host/WorkerSource.ts"

/** The memory sampling interval while all instances are idle. */
const IdleWatchMs = 300
/** How long to delay teardown after the node dies, so that teardown does not take CPU time from a failover on the same
 * machine. */
const OrphanMs = 500
const MiB = 1024 * 1024
const ThreadFiles = 8
/** The memory that a worker needs besides its heap and buffers. */
const ThreadMb = 8

interface Entry {
  readonly worker: Worker
  /** Tracks the instance's memory use. Undefined for a spare worker. */
  memory: MemoryWatch.MemoryWatch | undefined
  /** The IDs of the function's running child processes. */
  readonly children: Set<number>
  end: { readonly kind: "crashed" | "out-of-memory" | "full"; readonly message: string } | undefined
  isReady: boolean
  isGraceful: boolean
}

const code = WorkerSource.load(new URL("./WorkerMain.ts", import.meta.url))
const workers = new Map<number, Entry>()
/** The socket directory, which this process removes if the node dies. */
let folder: string | undefined

const send = (message: Control.ToNode): void => {
  if (process.connected) process.send?.(message)
}

/** Kills this process and everything else in its process group. */
const killGroup = (): never => {
  if (folder !== undefined) Fs.rmSync(folder, { recursive: true, force: true })
  try {
    process.kill(-process.pid, "SIGKILL")
  } catch {
    // This process is not a group leader.
  }
  process.kill(process.pid, "SIGKILL")
  return process.exit(1)
}

const describe = (error: unknown): string => {
  const text = error instanceof Error ? error.stack ?? error.message : String(error)
  return text.slice(0, Control.MaxMessage)
}

const openFiles = OpenFiles.limit()

/** Checks whether starting another thread would leave too few file descriptors for functions. */
const isFull = (): boolean => {
  const open = OpenFiles.countSync()
  if (open === undefined) return workers.size > 0
  let booting = 0
  for (const { isReady } of workers.values()) if (!isReady) booting++
  return workers.size > 0 && openFiles - open - (booting + 1) * ThreadFiles < Math.max(8, Math.min(256, openFiles / 8))
}

const spawn = ({ id, isDev, isWarm, memoryMb, nice, path }: Control.Spawn): void => {
  folder = Path.dirname(path)
  if (isFull()) return send({ _tag: "Full", id, message: `the process is near its open file limit (${openFiles})` })
  const data: Control.WorkerData = { path, nice, isDev, isWarm, sources: code.sources }
  const worker = new Worker(code.entry, {
    eval: typeof code.entry === "string",
    env: process.env,
    workerData: data,
    stdout: true,
    stderr: true,
    name: `function ${id}`,
    resourceLimits: Limits.ofThread(memoryMb)
  })
  const entry: Entry = {
    worker,
    memory: undefined,
    children: new Set(),
    end: undefined,
    isReady: false,
    isGraceful: false
  }
  workers.set(id, entry)
  worker.on("message", (message: unknown) => fromWorker(id, message))
  worker.on("error", (error: unknown) => {
    const code = error instanceof Error && "code" in error ? error.code : undefined
    entry.end ??= code === "ERR_WORKER_OUT_OF_MEMORY"
      ? { kind: "out-of-memory", message: "the JavaScript heap reached its size limit" }
      : { kind: code === "ERR_WORKER_INIT_FAILED" ? "full" : "crashed", message: describe(error) }
  })
  worker.on("exit", (code) => {
    workers.delete(id)
    Fs.rm(Control.scratchOf(path), { recursive: true, force: true }, () => {})
    for (const pid of entry.children) endProcess(pid)
    if (entry.end === undefined) {
      return send({ _tag: "Exit", id, kind: "crashed", message: `it exited with code ${code}`, exitCode: code })
    }
    const { kind, message } = entry.end
    send(kind === "full" ? { _tag: "Full", id, message } : { _tag: "Exit", id, kind, message })
  })
  // Discard output that bypasses log capture, so that it cannot accumulate.
  worker.stdout.resume()
  worker.stderr.resume()
}

/** Checks that `pid` is a child of this process. Outside Linux, the check always passes. A function could then have an
 * unrelated process killed by reporting its ID, but it could just as well kill that process directly. */
const isChild = (pid: number): boolean => process.platform !== "linux" || ProcessStat.read(pid).parent === process.pid

/** Kills a child process. If the child is a process group leader, kills the whole group. */
const endProcess = (pid: number): void => {
  if (!isChild(pid)) return
  for (const target of [-pid, pid]) {
    try {
      process.kill(target, "SIGKILL")
      return
    } catch {
      // The process is not a group leader, or has already exited.
    }
  }
}

/** A child process inherits the priority of the function's thread, but a session that it leads does not. */
const lowerSession = (id: number, pid: number): void => {
  const warn = (text: string): void => send({ _tag: "Line", id, line: Control.warning(text) })
  if (isChild(pid)) Autogroup.lower(pid, Priority.get(pid), warn)
}

const fromWorker = (id: number, value: unknown): void => {
  const entry = workers.get(id)
  const message = Control.parse(value)
  if (entry === undefined || message === undefined) return
  if (message._tag === "Ready") entry.isReady = true
  if (message._tag === "Child" && message.runs) lowerSession(id, message.pid)
  if (message._tag === "Graceful") entry.isGraceful = true
  else if (message._tag === "Child") Control.trackChild(entry.children, message)
  else send({ ...message, id })
}

const stop = ({ isGraceful, worker }: Entry, graceMs: number): void => {
  if (!isGraceful) return void worker.terminate()
  worker.postMessage("SIGTERM")
  setTimeout(() => void worker.terminate(), graceMs)
}

let isWatching = false

/** Samples the memory of busy instances, even those stuck in a loop. Sampling stops when only spare workers remain. */
const watch = (): void => {
  let isBusy = false
  isWatching = false
  for (const [id, entry] of workers) {
    const { memory, worker } = entry
    if (memory === undefined) continue
    isWatching = true
    const isDue = MemoryWatch.requestSample(memory, worker.performance.eventLoopUtilization().active)
    isBusy ||= memory.isPending
    if (!isDue) continue
    worker.getHeapStatistics().then((heap) => {
      const mb = MemoryWatch.noteSize(memory, ThreadMb * MiB + heap.total_physical_size + heap.external_memory)
      if (mb !== undefined) send({ _tag: "Memory", id, mb })
      const message = MemoryWatch.recordSample(memory, heap.used_heap_size, heap.external_memory)
      if (message === undefined) return
      entry.end ??= { kind: "out-of-memory", message }
      void worker.terminate()
    }, () => {
      // The worker is already terminating.
    })
  }
  if (isWatching) setTimeout(watch, isBusy ? MemoryWatch.intervalMs : IdleWatchMs)
}

const receive = (message: Control.ToHost): void => {
  switch (message._tag) {
    case "Spawn":
      return spawn(message)
    case "Assign": {
      const entry = workers.get(message.id)
      if (entry !== undefined) entry.memory = MemoryWatch.make(message.memoryMb * MiB)
      if (!isWatching) setTimeout(watch, IdleWatchMs)
      isWatching = true
      return undefined
    }
    case "Measure": // Only the supervisor receives these.
    case "Serve":
    case "Ask":
    case "Run":
    case "Acknowledge":
    case "Input":
      return undefined
    case "Kill": {
      const entry = workers.get(message.id)
      return entry === undefined ? undefined : stop(entry, message.graceMs)
    }
  }
}

process.on("disconnect", () => setTimeout(killGroup, OrphanMs))
for (const signal of Control.ignoredSignals) process.on(signal, () => {})
process.on("message", receive)
process.title = "shoal executor host"
IdleHeap.shrink()
// The node may have exited before the disconnect listener was attached.
if (!process.connected) killGroup()
