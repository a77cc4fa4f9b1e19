/** Runs V8's garbage collector on the calling thread. */
import * as V8 from "node:v8"
import * as Vm from "node:vm"

/** `last-resort` also returns unused pages to the system. */
type Collect = (options: { readonly type: "minor" | "major"; readonly flavor?: "last-resort" }) => void

/** More than a process has threads that collect. */
const maxAttempts = 1000

let exposed: Collect | undefined

/** The flag affects only new contexts. It is restored at once, because the compile cache depends on the flags.
 *
 * All threads share the flag, so another one may restore it before this one has its context. Each thread does that only
 * once, after its own success, which bounds the attempts. */
const expose = (): Collect => {
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    V8.setFlagsFromString("--expose-gc")
    const found: Collect | undefined = Vm.runInNewContext("globalThis.gc")
    if (found === undefined) continue
    V8.setFlagsFromString("--no-expose-gc")
    return found
  }
  throw new Error("V8 does not expose its garbage collector")
}

export const collect: Collect = (options) => (exposed ??= expose())(options)
