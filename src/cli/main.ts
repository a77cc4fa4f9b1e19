#!/usr/bin/env node
/** The CLI's entry point. It has no static imports, so that the version check runs even on an unsupported Node
 * version. */
if (parseInt(process.versions.node) < 26) {
  process.stderr.write(
    `shoal: Node ${process.versions.node} is too old: 26 or newer is needed; install one from https://nodejs.org\n`
  )
  process.exit(1)
}
process.getBuiltinModule("node:module").enableCompileCache()
const { fileURLToPath } = process.getBuiltinModule("node:url")
const args = process.argv.slice(2)
const isNode = args[0] === "up" && !args.includes("--help")
const isPreflight = args[0] === "--version" && process.env["SHOAL_PRECOMPILE"] === "1"
// Start the gateway thread early so that it loads in parallel with the main thread.
const gateway = isNode || isPreflight ? (await import("../runtime/gateway/GatewayWorker.ts")).start() : undefined
const { run } = await import("./Program.ts")
if (isPreflight && gateway !== undefined) {
  await import("./commands/Up.ts")
  await (await import("../node/NodeProgram.ts")).precompile(gateway)
}
run({
  args,
  entry: fileURLToPath(import.meta.url),
  loadNode: (dataDir) => import("../node/NodeProgram.ts").then(({ load }) => load(dataDir, gateway)),
  loadBundler: () => import("../bundler/Bundler.ts")
})

export {}
