/** Notices when every thread of libuv's pool waits for an operation that does not return, such as a read from a hung
 * mount. All file, DNS, crypto and compression work of the group then waits too.
 *
 * Invariants: M5 (one timer and one probe, and neither while no member makes requests). */
import { randomFill } from "node:crypto"
import { existsSync, readdirSync } from "node:fs"
import process from "node:process"
import * as KernelFiles from "../../../os/process/KernelFiles.ts"
import * as GroupControl from "../channel/GroupControl.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"

const intervalMs = 500
const maxPending = 1024
const tasks = "/proc/self/task"
/** The async resources that may wait indefinitely in a thread. */
export const requestTypes: ReadonlySet<string> = new Set(
  "FSREQCALLBACK FSREQPROMISE FILEHANDLECLOSEREQ GETADDRINFOREQWRAP GETNAMEINFOREQWRAP".split(" ")
)

/** Whether a thread of the pool is computing or waiting for a core, on Linux. */
const isWorking = (): boolean =>
  existsSync(tasks) &&
  readdirSync(tasks).some((id) => KernelFiles.read(`${tasks}/${id}/stat`).includes("(libuv-worker) R"))

interface Request {
  readonly member: number
  /** A request whose arguments were rejected never completes, but it is collected. */
  readonly resource: WeakRef<object>
}

export class ThreadPool {
  readonly #size = Number(process.env["UV_THREADPOOL_SIZE"]) || 4
  /** By async ID. The oldest requests are those that have a thread. */
  readonly #pending = new Map<number, Request>()
  readonly #onBlocked: (member: number) => void
  #timer: NodeJS.Timeout | undefined
  #isProbing = false
  #hasNewRequests = false
  #blockedMs = 0

  /** `onBlocked` is called once, with the member that occupies the most threads. */
  constructor(onBlocked: (member: number) => void) {
    this.#onBlocked = onBlocked
  }

  add(id: number, { member, resource }: { readonly member: number; readonly resource: object }): void {
    if (this.#pending.size < maxPending) this.#pending.set(id, { member, resource: new WeakRef(resource) })
    this.#hasNewRequests = true
    this.#timer ??= FunctionScope.run(undefined, () => setInterval(this.#check, intervalMs).unref())
  }

  /** Call it with the async ID of each callback. */
  complete(id: number): void {
    if (this.#pending.delete(id)) this.#blockedMs = 0
  }

  readonly #check = (): void => {
    for (const [id, { resource }] of this.#pending) if (resource.deref() === undefined) this.#pending.delete(id)
    const isFull = this.#pending.size >= this.#size
    this.#blockedMs = isFull && this.#isProbing && !isWorking() ? this.#blockedMs + intervalMs : 0
    if (this.#blockedMs >= GroupControl.poolBlockedMs) return this.#report()
    if (this.#isProbing) return
    if (isFull && this.#hasNewRequests) {
      this.#isProbing = true
      this.#hasNewRequests = false
      return randomFill(new Uint8Array(1), () => this.#isProbing = false)
    }
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  #report(): void {
    clearInterval(this.#timer)
    const running = Map.groupBy(this.#pending.values().take(this.#size), ({ member }) => member)
    const [most] = [...running].sort((a, b) => b[1].length - a[1].length)
    this.#onBlocked(most?.[0] ?? GroupControl.noMember)
  }
}
