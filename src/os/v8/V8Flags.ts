/** Tunes V8 for a fast start and a small idle heap.
 *
 * The Node.js compile cache holds only the functions that were compiled when a module loaded. The node's modules are
 * therefore compiled eagerly, which slows down only the first start, and the unused bytecode is discarded afterward.
 * Changing a V8 flag invalidates the precompiled code of built-in modules. Those modules are therefore loaded before
 * the flag changes, and the flag is restored after the import. */
import "node:child_process" // preloaded under the default flags
import * as Module from "node:module"
import * as V8 from "node:v8"
import * as TickShape from "./TickShape.ts"

/** V8 runs a few major collections within this long of a process becoming idle. */
const settleMs = 60_000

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
  // By default, unused bytecode survives six major collections, which an idle node may never run. Discard it after
  // one. Once the node has settled, keep all bytecode, so that rarely used code is compiled at most once more.
  V8.setFlagsFromString("--bytecode-old-age=1")
  setTimeout(() => V8.setFlagsFromString("--no-flush-bytecode"), settleMs).unref()
  // If the objects for many calls survive one garbage collection, V8 allocates those of all later calls in the old
  // generation. From there they keep young objects alive, which makes every minor collection ten times slower.
  V8.setFlagsFromString("--no-allocation-site-pretenuring")
  TickShape.retain()
  setTimeout(Module.flushCompileCache, 2000).unref()
}
