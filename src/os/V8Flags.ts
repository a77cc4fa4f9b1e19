/** Compiles the node's code eagerly, so that a failover does not wait for the compiler.
 *
 * V8 normally compiles functions on first use and discards unused bytecode, and failover code may not run for
 * months. Thanks to the Node.js compile cache, eager compilation slows down only the first start. Changing a V8
 * flag invalidates the precompiled code of built-in modules, so those modules are loaded first and the flag is
 * restored after the import. */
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
  // If many calls survive one collection, V8 allocates all later calls in the old generation. They then keep their
  // young objects alive, which makes every minor collection ten times slower.
  V8.setFlagsFromString("--no-allocation-site-pretenuring")
  setTimeout(Module.flushCompileCache, 2000).unref()
}
