/** Entry of the gateway's thread. It imports nothing at its head, so that what follows comes from the compile cache. */
const { enableCompileCache, flushCompileCache } = process.getBuiltinModule("node:module")
enableCompileCache()
const { parentPort } = process.getBuiltinModule("node:worker_threads")
const { serve } = await import("./ThreadServer.ts")
if (parentPort !== null) serve(parentPort)
// As in `Compiled.keep`.
setTimeout(flushCompileCache, 2000).unref()

export {}
