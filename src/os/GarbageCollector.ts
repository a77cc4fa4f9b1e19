/** Runs V8's garbage collector on the calling thread. */
import * as V8 from "node:v8"
import * as Vm from "node:vm"

/** `last-resort` also returns unused pages to the system. */
type Collect = (options: { readonly type: "minor" | "major"; readonly flavor?: "last-resort" }) => void

let exposed: Collect | undefined

/** The flag affects only new contexts. It is restored at once, because the compile cache depends on the flags. */
const expose = (): Collect => {
  V8.setFlagsFromString("--expose-gc")
  const found: Collect = Vm.runInNewContext("gc")
  V8.setFlagsFromString("--no-expose-gc")
  return found
}

export const collect: Collect = (options) => (exposed ??= expose())(options)
