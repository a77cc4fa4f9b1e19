/** Gives each member its own Web Locks, and releases them when it is unloaded. */
import { AsyncResource } from "node:async_hooks"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as GroupedFunction from "./GroupedFunction.ts"

interface Named {
  readonly name: string
}

const uses = FunctionScope.local(() => new Set<"locks" | "threads">())

/** A member's threads use the plain names of its locks, so they would not wait for it. */
export const noteUse = (feature: "locks" | "threads"): void => {
  if (uses().add(feature).size === 2) GroupedFunction.current()?.leave("it uses both Web Locks and threads")
}

const suffixOf = ({ id }: GroupedFunction.GroupedFunction): string => `#member-${id}`

/** Node.js would run the callback in the context of the lock's previous holder. */
const hold = (
  member: GroupedFunction.GroupedFunction,
  name: string,
  callback: Function
): (lock: Named | null) => unknown =>
  AsyncResource.bind((lock: Named | null) => {
    if (member.isUnloaded) return undefined
    const { promise: unloaded, resolve } = Promise.withResolvers<void>()
    member.resources.defer(unloaded, unloaded, resolve)
    const work = async (): Promise<unknown> => callback(lock && Object.defineProperty(lock, "name", { value: name }))
    return Promise.race([work(), unloaded]).finally(() => member.resources.cancel(unloaded, unloaded))
  })

export const install = (): void => {
  const manager: unknown = Reflect.get(globalThis.navigator ?? {}, "locks")
  if (manager === undefined) return
  const prototype: object = Object.getPrototypeOf(manager)
  GroupedFunction.patch(prototype, "request", async (member, self, values, request) => {
    const callback = values.at(-1)
    if (values.length < 2 || typeof callback !== "function") return request.apply(self, [...values])
    noteUse("locks")
    const name = String(values[0])
    const result = await request.call(
      self,
      name + suffixOf(member),
      ...values.slice(1, -1),
      hold(member, name, callback)
    )
    // An unloaded member must not continue as if its work had finished.
    return member.isUnloaded ? new Promise(() => {}) : result
  })
  GroupedFunction.patch(prototype, "query", async (member, self, _, query) => {
    const suffix = suffixOf(member)
    const own = (locks: ReadonlyArray<Named>): ReadonlyArray<Named> =>
      locks.flatMap((lock) => lock.name.endsWith(suffix) ? { ...lock, name: lock.name.slice(0, -suffix.length) } : [])
    const { held, pending } = await query.call(self) as Record<"held" | "pending", ReadonlyArray<Named>>
    return { held: own(held), pending: own(pending) }
  })
}
