/** Lets promise-based code, such as a binding, take part in a synchronous simulation. */
import process from "node:process"

/** Runs a job, and then the promise callbacks that it has triggered. Call it only inside `enter`. */
export const run = (job: () => void): void => {
  let hasRun = false
  job()
  queueMicrotask(() => hasRun = true)
  Reflect.get(process, "_tickCallback")()
  if (!hasRun) throw new Error("promise callbacks cannot run here; use `Microtasks.enter`")
}

/** Runs a job outside any promise callback, because V8 runs no other while one is on the stack. */
export const enter = <A>(job: () => A): Promise<A> =>
  new Promise((resolve) => setImmediate(() => resolve(Promise.try(job))))
