/** Compiles the node's code eagerly, so that a failover does not wait for the compiler.
 *
 * V8 normally compiles a function on first use and discards bytecode that goes unused. Failover code may not run for
 * months, so it would have to be compiled just when it is needed. Thanks to the Node.js compile cache, eager
 * compilation slows down only the first start. Changing a V8 flag invalidates the precompiled code of built-in modules.
 * Those modules are therefore loaded before the flag changes, and the flag is restored after the import. */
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

/** Sets the flags for a running node, and saves the compile cache shortly afterward. Node.js would otherwise save
 * the cache only on a clean exit. */
export const keep = (): void => {
  V8.setFlagsFromString("--no-flush-bytecode")
  // If the objects for many calls survive one garbage collection, V8 allocates those of all later calls in the old
  // generation. From there they keep young objects alive, which makes every minor collection ten times slower.
  V8.setFlagsFromString("--no-allocation-site-pretenuring")
  setTimeout(Module.flushCompileCache, 2000).unref()
}
