/** Gives each new timer and handle to the member that creates it, and ends those of unloaded members at once. */
import * as AsyncHooks from "node:async_hooks"
import type * as Http from "node:http"
import process from "node:process"
import { NodeHttp } from "../../../library/os/NodeHttp.ts"
import * as FetchClasses from "../guest/FetchClasses.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as Member from "./Member.ts"
import * as Resources from "./Resources.ts"

type Method = (...values: ReadonlyArray<unknown>) => unknown

const adopt = (member: Member.Member, type: string, resource: object): void => {
  if (Resources.isNodeTimer(type, resource)) {
    const tick = resource._onTimeout
    resource._onTimeout = () => FunctionScope.run(undefined, tick)
    return
  }
  member.resources.add(type, resource)
  if (member.isUnloaded) process.nextTick(() => member.resources.close())
  // Node.js runs the events of an accepted socket outside every scope.
  else if (type.endsWith("SERVERWRAP")) member.leave("it listens on a socket")
}

const init = (_id: number, type: string, _trigger: number, resource: object): void => {
  if (type === "Immediate") {
    if (Member.current()?.isUnloaded === true) process.nextTick(clearImmediate, resource)
  } else if (Resources.isTracked(type)) {
    const member = Member.current()
    if (member !== undefined) adopt(member, type, resource)
  }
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

export const install = (): void => {
  // Older versions of Node.js ignore the option, and only run slower.
  const hook = { init, trackPromises: false }
  AsyncHooks.createHook(hook).enable()
  separateHttpAgents()
  separateFetchAgents()
}
