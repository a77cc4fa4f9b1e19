/** Determines whether anything but a call could make a function run code.
 *
 * The diagnostic report lists every handle of the event loop, including those that are unref'd. Unlike an async hook,
 * it costs nothing until it is needed. */
import process from "node:process"
import * as Control from "../channel/Control.ts"

interface Handle {
  readonly type: string
  readonly is_active: boolean
  readonly fd?: number
}

/** The number of handles of each type. */
export type Handles = Readonly<Record<string, number>>

/** The pipe is the connection to the node. */
const ofEveryLoop: Handles = { pipe: 1, check: 2, idle: 1, prepare: 1, loop: 1 }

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
  const handles: ReadonlyArray<Handle> = Reflect.get(report, "libuv")
  return handles.filter(({ fd }) => fd === undefined || fd > Control.messageDescriptor)
}

/** `own` lists the handles that are not the function's. */
export const check = (own: Handles): boolean => {
  if (isRuledOut || process.getActiveResourcesInfo().some((type) => type !== "PipeWrap")) return false
  const { timer = [], ...others } = Object.groupBy(listHandles(), ({ type }) => type)
  // All JavaScript timers share the first timer handle, which is active while any of them is pending.
  return timer[0]?.is_active === false &&
    Object.entries(others).every(([type, handles = []]) => handles.length <= (own[type] ?? ofEveryLoop[type] ?? 0))
}
