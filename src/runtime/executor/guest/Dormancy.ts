/** Determines whether anything but a call could make a function run code.
 *
 * The diagnostic report lists every handle of the event loop, including those that are unref'd. Unlike an async hook,
 * it costs nothing until it is needed. */
import process from "node:process"
import { isMainThread } from "node:worker_threads"

interface Handle {
  readonly type: string
  readonly is_active: boolean
}

/** The handles that an instance has before its function loads. A message port adds an `async` one. */
const ownHandles: Readonly<Record<string, number>> = {
  async: isMainThread ? 3 : 5,
  pipe: 1,
  check: 2,
  idle: 1,
  prepare: 1,
  loop: 1
}

let isRuledOut = false

/** Records that the function has work that its event loop does not show. */
export const ruleOut = (): void => {
  isRuledOut = true
}

/** A report waits for every thread that the function has started, and cannot tell the timers of native addons or of
 * `Atomics.waitAsync` from those of the garbage collector. Using any of them rules dormancy out. */
export const install = (): void => {
  process.once("worker", ruleOut)
  const apply = (method: Function, self: unknown, values: ReadonlyArray<unknown>): unknown => {
    ruleOut()
    return Reflect.apply(method, self, values)
  }
  for (const [owner, name] of [[Atomics, "waitAsync"], [process, "dlopen"]] as const) {
    Reflect.set(owner, name, new Proxy(Reflect.get(owner, name), { apply }))
  }
}

const listHandles = (): ReadonlyArray<Handle> => {
  const excludeNetwork: unknown = Reflect.get(process.report, "excludeNetwork")
  Object.assign(process.report, { excludeNetwork: true }) // Otherwise, it looks up the name of each socket's peer.
  const report = process.report.getReport()
  Object.assign(process.report, { excludeNetwork })
  return Reflect.get(report, "libuv")
}

export const check = (): boolean => {
  if (isRuledOut || process.getActiveResourcesInfo().some((type) => type !== "PipeWrap")) return false
  const { timer = [], ...others } = Object.groupBy(listHandles(), ({ type }) => type)
  // All JavaScript timers share the first timer handle, which is active while any of them is pending.
  return timer[0]?.is_active === false &&
    Object.entries(others).every(([type, handles = []]) => handles.length <= (ownHandles[type] ?? 0))
}
