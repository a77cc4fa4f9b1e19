/** A process with a pool that runs a function of each kind, to be killed. Its arguments are an empty directory and the
 * isolation setting. Each function starts a `sleep` in a session of its own. Prints the pool's warnings, then `ready`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Sandboxes from "../../../src/runtime/executor/sandbox/Sandboxes.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const [dataDir = "", isolation] = process.argv.slice(2)
const cache = Path.join(dataDir, "folders")
Fs.mkdirSync(cache)
const sandboxes = isolation === "required"
  ? await Sandboxes.open({ dataDir, cgroup: false, grants: [], hidden: [] })
  : undefined
const pool = ExecutorPool.make({
  ...sandboxes && { sandboxes },
  spares: 0,
  listenMs: 120_000,
  initTimeoutMs: 120_000,
  onLog: ({ text }) => console.log(text)
})

const code = `import { spawn } from "node:child_process"
  spawn("/bin/sleep", ["600"], { detached: true, stdio: "ignore" })
  export default () => new Response("")`
const bundlePath = Path.join(dataDir, "handler.mjs")
Fs.writeFileSync(bundlePath, code)
const app = Apps.write(cache, { entry: "index.mjs" }, { "index.mjs": code })

// With no other start waiting, the first handler boots at full priority. The variable gives the second its own host.
await pool.start(Calls.spec("first", { bundlePath }))
await Promise.all([
  pool.start(Calls.spec("dedicated", { bundlePath, env: { NODE_OPTIONS: "--no-deprecation" } })),
  pool.start(app),
  pool.run({ ...app, command: "setsid /bin/sleep 600 & wait", onStarted: () => {}, onOutput: undefined })
])
console.log("ready")
