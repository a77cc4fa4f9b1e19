/** Keeps a node from waiting for V8's compiler when it matters.
 *
 * V8 compiles a function when it is first called, and forgets it when it has not been called for long. What a node does when its
 * master fails is called on all nodes at once, perhaps after months. So what loads with the node is compiled as a whole, which
 * Node's compile cache spares all starts but the first.
 * Boundary: V8 takes code from a cache only under the flags with which it was written. Node's own code is written without
 * any, so it is loaded before, and the flag is set for a moment only. */
import "node:child_process" // the last that the code of nodes needs
import * as Module from "node:module"
import * as V8 from "node:v8"

/** Imports the code of nodes. */
export const load = async <M>(load: () => Promise<M>): Promise<M> => {
  V8.setFlagsFromString("--no-lazy")
  const loaded = await load()
  V8.setFlagsFromString("--lazy")
  return loaded
}

/** From now on nothing is forgotten, and a moment later what was compiled is on the disk: Node itself writes it at the end of a
 * process, which some never see. */
export const keep = (): void => {
  V8.setFlagsFromString("--no-flush-bytecode")
  setTimeout(Module.flushCompileCache, 2000).unref()
}
