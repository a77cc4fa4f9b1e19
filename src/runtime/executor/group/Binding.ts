/** Runs shared functions for the member whose code calls them, even in a neighbor's context. */
import { promisify } from "node:util"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import * as StackTraces from "../StackTraces.ts"
import type { GroupedFunction } from "./GroupedFunction.ts"
import { apply } from "./Primordials.ts"

export const call = (
  member: GroupedFunction,
  method: Function,
  self: unknown,
  ...values: ReadonlyArray<unknown>
): unknown =>
  FunctionScope.current() === member
    ? apply(method, self, values)
    // The current call is the neighbor's too.
    : LogCapture.currentCall.exit(() => FunctionScope.run(member, () => apply(method, self, values)))

StackTraces.hide(call)

/** Returns a copy of a function, with the same properties, that always runs in a member's scope. */
export const bind = (member: GroupedFunction, method: Function, self: unknown): Function => {
  const bound = call.bind(undefined, member, method, self)
  const descriptors = Object.getOwnPropertyDescriptors(method)
  const promised: unknown = Reflect.get(method, promisify.custom)
  if (typeof promised === "function") {
    Reflect.set(descriptors, promisify.custom, { value: call.bind(undefined, member, promised, self) })
  }
  return Object.defineProperties(bound, descriptors)
}
