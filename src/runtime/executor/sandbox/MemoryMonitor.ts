/** Enforces a sandboxed handler's memory limit from outside its process, so an idle handler needs no timer.
 *
 * The limit applies to the heap and buffers, which only the handler can measure. It is asked once its process is large
 * enough to exceed the limit. If it is too busy to answer, all growth since its last answer counts against it.
 * Invariants: F2. */
import * as Fs from "node:fs"
import * as KernelFiles from "../../../library/os/KernelFiles.ts"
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

const monitors = new Set<MemoryMonitor>()
let timer: NodeJS.Timeout | undefined

/** One timer serves all monitors, because waking up costs more than checking a process. */
const schedule = (ms: number, sweptAt: number): void => {
  timer = monitors.size === 0 ? undefined : setTimeout(() => {
    const now = performance.now()
    const isSweep = now - sweptAt >= MemoryWatch.idleIntervalMs - MemoryWatch.intervalMs / 2
    let isActive = false
    for (const monitor of monitors) {
      if (isSweep || monitor.isActive) monitor.check()
      isActive ||= monitor.isActive
    }
    schedule(isActive || !isSweep ? MemoryWatch.intervalMs : MemoryWatch.idleIntervalMs, isSweep ? now : sweptAt)
  }, ms).unref()
}

const buffer = Buffer.alloc(128)

/** Returns a text that changes with the size of a process. It is far cheaper to read than the size itself. */
const readFingerprint = (path: string): string | undefined => {
  let descriptor: number | undefined
  try {
    descriptor = Fs.openSync(path, "r")
    return buffer.toString("latin1", 0, Fs.readSync(descriptor, buffer))
  } catch {
    return undefined // The process has exited, or the node is out of descriptors for now.
  } finally {
    if (descriptor !== undefined) Fs.closeSync(descriptor)
  }
}

const readBytes = (pid: number): number =>
  KernelFiles.read(`/proc/${pid}/status`).matchAll(/^(?:RssAnon|VmSwap):\s*(\d+)/gm)
    .reduce((bytes, [, kb]) => bytes + 1024 * Number(kb), 0)

export class MemoryMonitor {
  /** Whether the process is changing or close to its limit, and so is checked more often. */
  isActive = true
  readonly #options: Options
  readonly #watch: MemoryWatch.MemoryWatch
  readonly #path: string
  #fingerprint: string | undefined
  #bytes: number
  /** The handler's last answer, and the size of its process at that time. */
  #answer: { readonly heap: number; readonly buffers: number; readonly bytes: number }

  constructor(options: Options) {
    this.#options = options
    this.#watch = MemoryWatch.make(options.limitMb * MiB)
    this.#path = `/proc/${options.pid}/statm`
    this.#bytes = readBytes(options.pid)
    this.#answer = { heap: 0, buffers: 0, bytes: this.#bytes }
    monitors.add(this)
    if (timer === undefined) schedule(MemoryWatch.intervalMs, performance.now())
  }

  check(): void {
    const [watch, { ask, onSize, pid }] = [this.#watch, this.#options]
    const fingerprint = readFingerprint(this.#path)
    this.isActive = fingerprint !== this.#fingerprint || watch.over > 0 || watch.isPending
    this.#fingerprint = fingerprint
    if (!this.isActive) return
    this.#bytes = readBytes(pid) || this.#bytes
    const mb = MemoryWatch.noteSize(watch, this.#bytes + SandboxMb * MiB)
    if (mb !== undefined) onSize(mb)
    if (watch.isPending) {
      const { buffers, bytes, heap } = this.#answer
      // The heap may have been collected since, so it is judged only together with the buffers.
      this.#judge(0, heap + buffers + this.#bytes - bytes)
    } else if (this.#bytes > watch.limit) ask()
    else return void (watch.over = 0)
    watch.isPending = true
  }

  record({ buffers, heap }: { readonly heap: number; readonly buffers: number }): void {
    if (!this.#watch.isPending) return
    this.#answer = { heap, buffers, bytes: readBytes(this.#options.pid) || this.#bytes }
    this.#judge(heap, buffers)
  }

  close(): void {
    monitors.delete(this)
  }

  #judge(heap: number, buffers: number): void {
    const message = MemoryWatch.recordSample(this.#watch, heap, buffers)
    if (message !== undefined) this.#options.onExceeded(message)
  }
}
