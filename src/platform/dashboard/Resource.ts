/** Polls whatever is on the screen. A view reads the data that it needs while it renders. That data is then loaded
 * again at intervals, until a render no longer reads it.
 *
 * Invariants: M5 (only the resources of the latest render are kept, and each has at most one request). */
import * as AdminRequest from "../api/AdminRequest.ts"
import type * as Endpoints from "../api/Endpoints.ts"
import * as Client from "./Client.ts"
import { changed } from "./Dom.ts"

const defaultIntervalMs = 2000
const maxBackoffMs = 15_000
const defaultTimeoutMs = 10_000
/** A value counts as outdated once its next poll is this late. */
const graceMs = 5000
const tickMs = 250

export interface Options {
  readonly intervalMs?: number
  readonly timeoutMs?: number
  /** A change makes the value obsolete, and loads it again at once. */
  readonly revision?: string
  /** Resources with the same slot show the previous one's value while they load, which keeps the layout still. */
  readonly slot?: string
}

export interface Resource<A> {
  /** Undefined until it has loaded, and once the node has said that it does not exist or is not for this token. */
  readonly value: A | undefined
  readonly error: Client.RequestError | undefined
  /** When `value` was requested, by the wall clock. */
  readonly loadedAt: number
  /** Whether `value` belongs to an earlier request or revision. */
  readonly isReplaced: boolean
  readonly isLate: boolean
}

interface Entry {
  readonly load: (signal: AbortSignal) => Promise<unknown>
  options: Options
  result: Omit<Resource<unknown>, "isLate">
  request: AbortController | undefined
  dueAt: number
  failures: number
}

const unloaded = { value: undefined, error: undefined, loadedAt: 0, isReplaced: false }

let entries = new Map<string, Entry>()
let previous = new Map<string, Entry>()
let reads: Array<Resource<unknown>> = []

/** Supersedes any request in flight, whose response may predate an action. */
const load = async (entry: Entry): Promise<void> => {
  const { intervalMs = defaultIntervalMs, timeoutMs = defaultTimeoutMs } = entry.options
  const request = new AbortController()
  const loadedAt = Date.now()
  entry.request?.abort()
  entry.request = request

  const signal = AbortSignal.any([request.signal, AbortSignal.timeout(timeoutMs)])
  const result = await entry.load(signal).then((value) => ({ ...unloaded, value, loadedAt }), (cause: unknown) => {
    const error = Client.toError(cause)
    return error.status === 403 || error.status === 404 ? { ...unloaded, error } : { ...entry.result, error }
  })
  if (entry.request !== request) return

  entry.request = undefined
  entry.result = result
  entry.failures = result.error === undefined ? 0 : entry.failures + 1
  entry.dueAt = performance.now() + Math.max(intervalMs, Math.min(maxBackoffMs, 1000 * 2 ** entry.failures))
  changed()
}

const create = (fetch: Entry["load"], options: Options): Entry => {
  const former = options.slot === undefined
    ? undefined
    : previous.values().find((each) => each.options.slot === options.slot)
  const result = former?.result.value === undefined ? unloaded : { ...former.result, isReplaced: true }
  const entry = { load: fetch, options, result, request: undefined, dueAt: 0, failures: 0 }
  void load(entry)
  return entry
}

/** `key` identifies what `fetch` returns. */
export const poll = <A>(
  key: string,
  fetch: (signal: AbortSignal) => Promise<A>,
  options: Options = {}
): Resource<A> => {
  const entry = entries.get(key) ?? previous.get(key) ?? create(fetch, options)
  entries.set(key, entry)
  if (entry.options.revision !== options.revision) {
    entry.options = options
    entry.result = { ...entry.result, isReplaced: entry.result.value !== undefined }
    void load(entry)
  }

  const { intervalMs = defaultIntervalMs, timeoutMs = graceMs } = options
  const isLate = entry.result.value !== undefined && Date.now() > entry.result.loadedAt + intervalMs + timeoutMs
  const resource = { ...entry.result, isLate }
  reads.push(resource)
  return resource as Resource<A>
}

type Readable = AdminRequest.Route & `GET ${string}`

export const read = <R extends Readable>(
  route: R,
  input: AdminRequest.Input<R>,
  options?: Options
): Resource<Endpoints.Result<R>> =>
  poll(AdminRequest.make(route, input).path, (signal) => Client.fetchJson<R>(route, input, signal), options)

export const readPage = <R extends Readable>(route: R, input: AdminRequest.Input<R>): Resource<Client.Page<R>> =>
  poll(`page ${AdminRequest.make(route, input).path}`, (signal) => Client.fetchPage<R>(route, input, signal))

/** Runs a part of a render, and also returns the resources that it has read. */
export const track = <A>(render: () => A): readonly [A, ReadonlyArray<Resource<unknown>>] => {
  const outer = reads
  reads = []
  const result = [render(), reads] as const
  reads = outer
  return result
}

/** Runs a whole render, and then forgets the resources that it has not read. */
export const frame = <A>(render: () => A): A => {
  previous = entries
  entries = new Map()
  const [result] = track(render)
  for (const [key, entry] of previous) {
    if (entries.has(key)) continue
    entry.request?.abort()
    entry.request = undefined
  }
  previous = new Map()
  return result
}

/** Loads everything again. Resolves once the resources with the usual interval are current, because the rest are slow. */
export const refresh = async (): Promise<void> => {
  const loads = [...entries.values()].map((entry) => ({ entry, done: load(entry) }))
  await Promise.all(loads.filter(({ entry }) => entry.options.timeoutMs === undefined).map(({ done }) => done))
}

const tick = (): void => {
  if (document.hidden) return
  for (const entry of entries.values()) {
    if (entry.request === undefined && performance.now() >= entry.dueAt) void load(entry)
  }
}

/** Polls while the page is visible. It also renders every second, because values and their ages grow old by themselves. */
export const start = (): void => {
  setInterval(tick, tickMs)
  setInterval(changed, 1000)
  document.addEventListener("visibilitychange", changed)
}
