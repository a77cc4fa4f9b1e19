/** Gives each new timer and handle to the member that creates it, and ends those of unloaded members at once. */
import * as AsyncHooks from "node:async_hooks"
import type * as Http from "node:http"
import process from "node:process"
import { promiseHooks } from "node:v8"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import * as FetchClasses from "../guest/FetchClasses.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as GroupedFunction from "./GroupedFunction.ts"
import * as Resources from "./Resources.ts"
import { requestTypes, type ThreadPool } from "./ThreadPool.ts"
import * as Warnings from "./Warnings.ts"

type Method = (...values: ReadonlyArray<unknown>) => unknown

/** An unloaded member that still starts operations after this long is in a loop, which only the end of its process stops. */
const lingerMs = 2000
const maxLateOperations = 20

/** `runInAsyncScope` calls the `before` hook while the previous context is still current. */
const scopeOwners = new WeakMap<object, GroupedFunction.GroupedFunction>()
const nodeTimers = new WeakSet<object>()
const lateOperations = FunctionScope.local(() => ({ count: 0 }))

/** Returns true if a timer is one of those that Node.js shares, which then runs outside every scope. */
const release = (timer: Resources.Timer): boolean => {
  if (!Resources.isNodeTimer(timer)) return nodeTimers.has(timer)
  const tick = timer._onTimeout
  timer._onTimeout = () => FunctionScope.run(undefined, tick)
  nodeTimers.add(timer)
  return true
}

const adopt = (member: GroupedFunction.GroupedFunction, type: string, resource: object): void => {
  if (type === "Timeout" && release(resource as Resources.Timer)) return
  member.resources.add(type, resource)
  if (member.isUnloaded) process.nextTick(() => member.resources.close())
  // Node.js runs the events of an accepted socket outside every scope.
  else if (type.endsWith("SERVERWRAP")) member.leave("it listens on a socket")
}

export interface Options {
  readonly pool: ThreadPool
  /** Called before each of a member's callbacks. */
  readonly onCallback: (member: GroupedFunction.GroupedFunction) => void
  readonly onLingering: (member: GroupedFunction.GroupedFunction) => void
}

const watchResources = ({ onCallback, onLingering, pool }: Options): void => {
  const init = (id: number, type: string, _trigger: number, resource: object): void => {
    const member = type === "TickObject" || type === "PROMISE" ? undefined : GroupedFunction.current()
    if (member === undefined) return
    if (Resources.isTracked(type)) return adopt(member, type, resource)
    if (type !== "Microtask" && resource instanceof AsyncHooks.AsyncResource) scopeOwners.set(resource, member)
    if (requestTypes.has(type)) pool.add(id, { member: member.id, resource })
    if (!member.isUnloaded) return
    if (type === "Immediate") process.nextTick(clearImmediate, resource)
    else if (member.unloadedMs > lingerMs && ++lateOperations().count === maxLateOperations) onLingering(member)
  }
  const enter = (member = GroupedFunction.current()): void => {
    if (member !== undefined) onCallback(member)
  }
  const before = (id: number): void => {
    pool.complete(id)
    enter(scopeOwners.get(AsyncHooks.executionAsyncResource()))
  }
  // Older versions of Node.js ignore the option, and only run slower.
  const hook = { init, before, trackPromises: false }
  AsyncHooks.createHook(hook).enable()
  // This costs far less than tracking promises in the hook above.
  promiseHooks.onBefore(() => enter())
}

/** An agent holds credentials, and connections that end with the member that opened them. */
const separateHttpAgents = (): void => {
  for (const module of [NodeHttp, process.getBuiltinModule("node:https")]) {
    const { Agent, globalAgent } = module
    const options: Http.AgentOptions = Reflect.get(globalAgent, "options")
    const own = FunctionScope.local(() => ({ agent: new Agent({ ...options }) }))
    Object.defineProperty(module, "globalAgent", {
      get: () => own().agent,
      set: (agent) => {
        own().agent = agent
      }
    })
  }
  // `http.request` finds its default agent here.
  const internal = Warnings.suppress(() => process.getBuiltinModule("_http_agent"))
  Object.defineProperty(internal, "globalAgent", { get: () => NodeHttp.globalAgent })
}

const separateFetchAgents = (): void => {
  FetchClasses.load()
  const [shared] = [2, 1].flatMap((version): ReadonlyArray<{ dispatch: Method }> =>
    Reflect.get(globalThis, Symbol.for(`undici.globalDispatcher.${version}`)) ?? []
  )
  if (shared === undefined) return
  const own = FunctionScope.local((): { dispatch: Method } => Reflect.construct(shared.constructor, []))
  shared.dispatch = (...values) => own().dispatch(...values)
}

export const install = (options: Options): void => {
  watchResources(options)
  separateHttpAgents()
  separateFetchAgents()
}
