/** Lets promise-based code, such as a binding, take part in a synchronous simulation. */
import process from "node:process"
import type { World } from "../../../src/testing/World.ts"

/** Runs a job, and then the promise callbacks that it has triggered. Call it only inside `enter`. */
export const run = (job: () => void): void => {
  let hasRun = false
  job()
  queueMicrotask(() => hasRun = true)
  Reflect.get(process, "_tickCallback")()
  if (!hasRun) throw new Error("promise callbacks cannot run here; use `Microtasks.enter`")
}

/** Gives the bindings the simulator's timers, until the result is disposed of. */
export const useTimers = (world: Pick<World, "after">): Disposable => {
  const { clearTimeout, setTimeout } = globalThis
  Object.assign(globalThis, {
    setTimeout: (job: () => void, ms: number) => world.after(ms, () => run(job)),
    clearTimeout: (cancel: () => void) => cancel()
  })
  return { [Symbol.dispose]: () => void Object.assign(globalThis, { clearTimeout, setTimeout }) }
}

/** Runs a job outside any promise callback, because V8 runs no other while one is on the stack. */
export const enter = <A>(job: () => A): Promise<A> =>
  new Promise((resolve) => setImmediate(() => resolve(Promise.try(job))))
