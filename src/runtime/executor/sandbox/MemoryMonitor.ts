/** Enforces a sandboxed handler's memory limit from outside its process, so an idle handler needs no timer.
 *
 * The limit applies to the heap and buffers, which only the handler can measure. It is asked once its process is large
 * enough to exceed the limit. If it is too busy to answer, all growth since its last answer counts against it.
 *
 * Invariants: F2 (a handler cannot take the memory of its node or of other functions). */
import * as Fs from "node:fs"
import * as KernelFiles from "../../../os/process/KernelFiles.ts"
import * as MemoryWatch from "../host/MemoryWatch.ts"

const MiB = 1024 * 1024
/** The memory of bubblewrap's processes, and the kernel's memory for the sandbox. */
const SandboxMb = 3

export interface Options {
  readonly pid: number
  readonly limitMb: number
  /** Asks the handler to measure itself. Pass its answer to `record`. */
  readonly ask: () => void
  readonly onSize: (mb: number) => void
  readonly onExceeded: (message: string) => void
}

/** How often a process is checked that has had no call and has not changed its size. `MemoryBudget` has all of them
 * measured sooner if the node runs low. */
const restingIntervalMs = 1000

/** Checks monitors at an interval. One timer serves them all, because waking up costs more than a check. */
const makeGroup = (ms: number) => {
  const members = new Set<MemoryMonitor>()
  let timer: NodeJS.Timeout | undefined
  const tick = (): void => {
    for (const monitor of members) monitor.check()
    if (members.size > 0) timer?.refresh()
    else timer = undefined
  }
  return {
    add: (monitor: MemoryMonitor): void => {
      members.add(monitor)
      timer ??= setTimeout(tick, ms).unref()
    },
    delete: (monitor: MemoryMonitor): void => void members.delete(monitor)
  }
}

const active = makeGroup(MemoryWatch.intervalMs)
const resting = makeGroup(restingIntervalMs)

const buffer = Buffer.alloc(128)

/** A process's private memory in pages, which is far cheaper to read than its size. Only `mapped` includes swap. */
interface Pages {
  readonly resident: number
  readonly mapped: number
}

const readPages = (path: string): Pages | undefined => {
  let descriptor: number | undefined
  try {
    descriptor = Fs.openSync(path, "r")
    const [, resident, shared, , , data] = buffer.toString("latin1", 0, Fs.readSync(descriptor, buffer)).split(" ")
    return { resident: Number(resident) - Number(shared), mapped: Number(data) }
  } catch {
    return undefined // The process has exited, or the node is out of descriptors for now.
  } finally {
    if (descriptor !== undefined) Fs.closeSync(descriptor)
  }
}

/** Nearly every call touches a new page, so a change counts only once it adds up to this many. */
const tolerancePages = 64

const hasChanged = (before: Pages | undefined, after: Pages | undefined): boolean =>
  before === undefined || after === undefined
    ? before !== after
    : Math.max(Math.abs(after.resident - before.resident), Math.abs(after.mapped - before.mapped)) >= tolerancePages

const readBytes = (pid: number): number =>
  KernelFiles.read(`/proc/${pid}/status`).matchAll(/^(?:RssAnon|VmSwap):\s*(\d+)/gm)
    .reduce((bytes, [, kb]) => bytes + 1024 * Number(kb), 0)

export class MemoryMonitor {
  readonly #options: Options
  readonly #watch: MemoryWatch.MemoryWatch
  readonly #path: string
  #group: typeof active | undefined = active
  /** The pages at the last measurement. */
  #pages: Pages | undefined
  #bytes: number
  /** The handler's last answer, and the size of its process at that time. */
  #answer: { readonly heap: number; readonly buffers: number; readonly bytes: number }

  constructor(options: Options) {
    this.#options = options
    this.#watch = MemoryWatch.make(options.limitMb * MiB)
    this.#path = `/proc/${options.pid}/statm`
    this.#bytes = readBytes(options.pid)
    this.#answer = { heap: 0, buffers: 0, bytes: this.#bytes }
    active.add(this)
  }

  /** Checks the process often until it stops changing. Call it when the handler gets a call. */
  wake(): void {
    this.#move(active)
  }

  /** Reports the size of the process, if it has changed. */
  measure(): void {
    this.#bytes = readBytes(this.#options.pid) || this.#bytes
    const mb = MemoryWatch.noteSize(this.#watch, this.#bytes + SandboxMb * MiB)
    if (mb !== undefined) this.#options.onSize(mb)
  }

  check(): void {
    const watch = this.#watch
    const pages = readPages(this.#path)
    if (!hasChanged(this.#pages, pages) && watch.over === 0 && !watch.isPending) return this.#move(resting)
    this.#move(active)
    this.#pages = pages
    this.measure()
    if (watch.isPending) {
      const { buffers, bytes, heap } = this.#answer
      // The heap may have been collected since, so it is judged only together with the buffers.
      this.#judge(0, heap + buffers + this.#bytes - bytes)
    } else if (this.#bytes > watch.limit) this.#options.ask()
    else return void (watch.over = 0)
    watch.isPending = true
  }

  record({ buffers, heap }: { readonly heap: number; readonly buffers: number }): void {
    if (!this.#watch.isPending) return
    this.#answer = { heap, buffers, bytes: readBytes(this.#options.pid) || this.#bytes }
    this.#judge(heap, buffers)
  }

  close(): void {
    this.#group?.delete(this)
    this.#group = undefined
  }

  #move(group: typeof active): void {
    if (this.#group === group || this.#group === undefined) return
    this.#group.delete(this)
    group.add(this)
    this.#group = group
  }

  #judge(heap: number, buffers: number): void {
    const message = MemoryWatch.recordSample(this.#watch, heap, buffers)
    if (message !== undefined) this.#options.onExceeded(message)
  }
}
