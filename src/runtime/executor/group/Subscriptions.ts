/** Limits a member's subscriptions to its own events, and ends them when it is unloaded. */
import * as DiagnosticsChannel from "node:diagnostics_channel"
import { PerformanceObserver } from "node:perf_hooks"
import process from "node:process"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as GroupedFunction from "./GroupedFunction.ts"
import * as Origin from "./Origin.ts"

/** These entries describe the process or carry only a label. Others, such as `http`, hold the neighbors' requests. */
const harmlessEntries: ReadonlySet<unknown> = new Set(["gc", "mark", "measure", "node"])

const invoke = (self: object, name: string, ...values: ReadonlyArray<unknown>): unknown =>
  Reflect.apply(Reflect.get(self, name), self, values)

/** A channel changes its prototype when it gets its first subscriber, and then repeats the call. */
const findActivePrototype = (): object => {
  const channel = DiagnosticsChannel.channel(Symbol())
  channel.subscribe(() => {})
  return Object.getPrototypeOf(channel)
}

const separateChannels = (): void => {
  const prototype = findActivePrototype()
  const filters = FunctionScope.local(() => new WeakMap<object, GroupedFunction.Method>())
  GroupedFunction.patch(prototype, "subscribe", (member, channel, [listener], subscribe) => {
    if (typeof listener !== "function") return subscribe.call(channel, listener)
    const filter = filters().get(listener) ??
      ((...values) => GroupedFunction.current() === member && listener(...values))
    filters().set(listener, filter)
    member.resources.defer(filter, channel, () => invoke(channel, "unsubscribe", filter))
    return subscribe.call(channel, filter)
  })
  GroupedFunction.patch(prototype, "unsubscribe", (member, channel, [listener], unsubscribe) => {
    const filter = filters().get(Object(listener))
    if (filter !== undefined) member.resources.cancel(filter, channel)
    return unsubscribe.call(channel, filter ?? listener)
  })
  GroupedFunction.patch(prototype, "bindStore", (member, channel, [store, transform], bindStore) => {
    const own = (data: unknown): unknown =>
      GroupedFunction.current() !== member ? undefined : typeof transform === "function" ? transform(data) : data
    member.resources.defer(Object(store), channel, () => invoke(channel, "unbindStore", store))
    return bindStore.call(channel, store, own)
  })
}

export const install = (): void => {
  separateChannels()
  GroupedFunction.patch(PerformanceObserver.prototype, "observe", (member, observer, values, observe) => {
    const { entryTypes, type }: { readonly entryTypes?: unknown; readonly type?: unknown } = Object(values[0])
    const shared = [entryTypes ?? type].flat().find((each) => !harmlessEntries.has(each))
    if (typeof shared === "string") return member.leave(`${Origin.subjectOf(member)} observes all ${shared} entries`)
    member.resources.defer(observer, observer, () => invoke(observer, "disconnect"))
    return observe.apply(observer, [...values])
  })
  // A hook runs for every member's callbacks.
  GroupedFunction.patch(
    process.getBuiltinModule("node:async_hooks"),
    "createHook",
    (member) => member.refuse(`${Origin.subjectOf(member)} installs an async hook`)
  )
}
