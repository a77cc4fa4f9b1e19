/** Compiles the node's code eagerly, so that a failover does not wait for the compiler.
 *
 * V8 normally compiles functions on first use and discards unused bytecode, and failover code may not run for
 * months. Node's compile cache limits the extra cost to the first start. V8 accepts cached code only under the
 * flags it was built with, so Node's built-in modules are loaded first and the flag is set only briefly. */
import "node:child_process" // preloaded under the default flags
import * as Module from "node:module"
import * as V8 from "node:v8"

/** Runs an import with lazy compilation disabled. */
export const load = async <M>(load: () => Promise<M>): Promise<M> => {
  V8.setFlagsFromString("--no-lazy")
  const loaded = await load()
  V8.setFlagsFromString("--lazy")
  return loaded
}

/** Disables bytecode flushing and saves the compile cache shortly afterward. Node would otherwise save it only on a
 * clean exit. */
export const keep = (): void => {
  V8.setFlagsFromString("--no-flush-bytecode")
  setTimeout(Module.flushCompileCache, 2000).unref()
}
