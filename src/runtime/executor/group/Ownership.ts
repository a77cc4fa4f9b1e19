/** Gives each new timer and handle to the member that creates it, and ends those of unloaded members at once. */
import * as AsyncHooks from "node:async_hooks"
import type * as Http from "node:http"
import process from "node:process"
import { NodeHttp } from "../../../os/NodeHttp.ts"
import * as FetchClasses from "../guest/FetchClasses.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as Member from "./Member.ts"
import * as Resources from "./Resources.ts"

type Method = (...values: ReadonlyArray<unknown>) => unknown

/** An unloaded member that still starts operations after this long is in a loop, which only the end of its process stops. */
const lingerMs = 2000
const maxLateOperations = 20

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

const adopt = (member: Member.Member, type: string, resource: object): void => {
  if (type === "Timeout" && release(resource as Resources.Timer)) return
  member.resources.add(type, resource)
  if (member.isUnloaded) process.nextTick(() => member.resources.close())
  // Node.js runs the events of an accepted socket outside every scope.
  else if (type.endsWith("SERVERWRAP")) member.leave("it listens on a socket")
}

const watchResources = (onLingering: (member: Member.Member) => void): void => {
  const init = (_id: number, type: string, _trigger: number, resource: object): void => {
    const member = type === "TickObject" || type === "PROMISE" ? undefined : Member.current()
    if (member === undefined) return
    if (Resources.isTracked(type)) return adopt(member, type, resource)
    if (!member.isUnloaded) return
    if (type === "Immediate") process.nextTick(clearImmediate, resource)
    else if (member.unloadedMs > lingerMs && ++lateOperations().count === maxLateOperations) onLingering(member)
  }
  // Older versions of Node.js ignore the option, and only run slower.
  const hook = { init, trackPromises: false }
  AsyncHooks.createHook(hook).enable()
}

/** A pooled connection would end with the member that opened it, perhaps during another member's request. */
const separateHttpAgents = (): void => {
  const { prototype } = NodeHttp.Agent
  const addRequest: Method = Reflect.get(prototype, "addRequest")
  const agents = FunctionScope.local(() => new Map<Http.Agent, Http.Agent>())
  const isGlobal = (agent: Http.Agent): boolean =>
    agent === process.getBuiltinModule(Reflect.get(agent, "protocol") === "https:" ? "https" : "http").globalAgent
  Reflect.set(prototype, "addRequest", function(this: Http.Agent, ...values: ReadonlyArray<unknown>) {
    if (Member.current() === undefined || !isGlobal(this)) return addRequest.apply(this, [...values])
    const own = agents().get(this) ?? Reflect.construct(this.constructor, [Reflect.get(this, "options")])
    agents().set(this, own)
    return addRequest.apply(own, [...values])
  })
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

/** Every member's requests would go through a replacement. */
const guardHttpAgents = (): void => {
  for (const module of [NodeHttp, process.getBuiltinModule("node:https")]) {
    const { globalAgent } = module
    const set = (): unknown => Member.current()?.refuse("it replaces the global HTTP agent")
    Object.defineProperty(module, "globalAgent", { get: () => globalAgent, set })
  }
}

export const install = (onLingering: (member: Member.Member) => void): void => {
  watchResources(onLingering)
  guardHttpAgents()
  separateHttpAgents()
  separateFetchAgents()
}
