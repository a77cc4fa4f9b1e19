/** Tracks a member's timers, sockets, watchers, threads and child processes, so that unloading it can end them.
 *
 * They end silently, as they would with a thread of their own. Otherwise, a client would reconnect.
 *
 * Invariants: M5 (finished resources are forgotten in proportion to those that are added). */
import process from "node:process"
import type { Client } from "../guest/FunctionScope.ts"

export interface Timer extends Pick<NodeJS.Timeout, "close" | "hasRef"> {
  readonly _destroyed: boolean
  readonly _repeat: number | null
  readonly _idleTimeout: number
  /** Null once the timer has been cleared. */
  _onTimeout: (() => void) | null
}

/** The native part of a socket, a watcher, a thread or a child process. */
interface Handle {
  readonly pid?: number
  hasRef?(): boolean | undefined
  ref?(): void
  unref?(): void
  close?(): void
  kill?(signal: number): void
  stopThread?(): void
}

interface Wrapper {
  emit?: unknown
  destroy?(): void
  close?(): void
}

const handleTypes: ReadonlySet<string> = new Set(
  "TCPWRAP PIPEWRAP UDPWRAP TCPSERVERWRAP PIPESERVERWRAP PROCESSWRAP FSEVENTWRAP STATWATCHER WORKER MESSAGEPORT"
    .split(" ")
)
const minPruneSize = 16

/** Whether `Resources` tracks async resources of a type. */
export const isTracked = (type: string): boolean => type === "Timeout" || handleTypes.has(type)

/** Node.js keeps one timer for all `fetch` timeouts, and one for the `Date` header. They belong to no member, although
 * some member's request creates them. Only Node.js itself can create a timer that is unreferenced from the start. */
export const isNodeTimer = (timer: Timer): timer is Timer & { _onTimeout: () => void } => {
  const { _idleTimeout: ms, _onTimeout: callback, _repeat: repeat } = timer
  const name = callback?.name
  return repeat === null && (name === "onTick" ? ms === 499 : name === "resetCache" && !timer.hasRef())
}

/** Referencing a closed handle has no effect. */
const isOpen = (handle: Handle): boolean => {
  if (handle.hasRef?.() !== false) return handle.hasRef?.() === true
  handle.ref?.()
  const isReferenced = handle.hasRef() === true
  handle.unref?.()
  return isReferenced
}

const wrapperOf = (handle: Handle): Wrapper | undefined => {
  const key = Object.getOwnPropertySymbols(handle).find(({ description }) => description === "owner_symbol")
  return key === undefined ? undefined : Reflect.get(handle, key)
}

const killGroup = (leader: number): void => {
  try {
    process.kill(-leader, "SIGKILL")
  } catch {
    // The process leads no group.
  }
}

const closeHandle = (handle: Handle): void => {
  if (!isOpen(handle)) return
  const wrapper = wrapperOf(handle)
  if (wrapper !== undefined) wrapper.emit = () => true
  if (handle.stopThread !== undefined) handle.stopThread()
  else if (handle.kill !== undefined) {
    if (handle.pid !== undefined) killGroup(handle.pid)
    handle.kill(9)
  } else if (wrapper?.destroy !== undefined) wrapper.destroy()
  else if (wrapper?.close !== undefined) wrapper.close()
  else handle.close?.()
}

export class Resources {
  readonly #timers = new Set<Timer>()
  /** An open handle is never collected. */
  readonly #handles = new Set<WeakRef<Handle>>()
  /** By subscriber, and then by source. */
  readonly #subscriptions = new Map<object, Map<object, () => void>>()
  readonly #clients: Array<Client> = []
  #pruneSize = minPruneSize

  addClient(client: Client): void {
    this.#clients.push(client)
  }

  /** Registers the function that ends a subscription. */
  defer(subscriber: object, source: object, end: () => void): void {
    this.#subscriptions.set(subscriber, (this.#subscriptions.get(subscriber) ?? new Map()).set(source, end))
  }

  cancel(subscriber: object, source: object): void {
    const sources = this.#subscriptions.get(subscriber)
    if (sources?.delete(source) === true && sources.size === 0) this.#subscriptions.delete(subscriber)
  }

  add(type: string, resource: object): void {
    // The new resource is still being constructed, and would look finished.
    if (this.#timers.size + this.#handles.size >= this.#pruneSize) this.#prune()
    if (type === "Timeout") this.#timers.add(resource as Timer)
    else this.#handles.add(new WeakRef(resource))
  }

  /** Whether any resource could still run the member's code. */
  get isEmpty(): boolean {
    return this.#timers.values().every(({ _destroyed }) => _destroyed) && !this.#listHandles().some(isOpen) &&
      !this.#clients.some(({ isBusy }) => isBusy)
  }

  /** Whether any resource would keep a thread of the member's own alive. */
  get isReferenced(): boolean {
    return this.#timers.values().some((timer) => !timer._destroyed && timer.hasRef()) ||
      this.#listHandles().some((handle) => handle.hasRef?.() === true) || this.#clients.some(({ isBusy }) => isBusy)
  }

  close(): void {
    const handles = this.#listHandles()
    for (const timer of this.#timers) timer.close()
    for (const client of this.#clients) client.close()
    this.#timers.clear()
    this.#handles.clear()
    for (const handle of handles) closeHandle(handle)
    for (const sources of this.#subscriptions.values()) for (const end of sources.values()) end()
    this.#subscriptions.clear()
  }

  #listHandles(): ReadonlyArray<Handle> {
    return [...this.#handles].flatMap((reference) => reference.deref() ?? [])
  }

  #prune(): void {
    for (const timer of this.#timers) if (timer._destroyed) this.#timers.delete(timer)
    for (const reference of this.#handles) if (reference.deref() === undefined) this.#handles.delete(reference)
    this.#pruneSize = minPruneSize + 2 * (this.#timers.size + this.#handles.size)
  }
}
