/** Entry point of the gateway thread. All imports are dynamic so that the compile cache is enabled first. */
const { enableCompileCache, flushCompileCache } = process.getBuiltinModule("node:module")
enableCompileCache()
const { parentPort } = process.getBuiltinModule("node:worker_threads")
const { serve } = await import("./ThreadServer.ts")
if (parentPort !== null) serve(parentPort)
// Save the cache after startup, in case the process does not exit cleanly.
setTimeout(flushCompileCache, 2000).unref()

export {}
