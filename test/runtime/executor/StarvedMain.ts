/** Starts a function of each kind beside a busy loop, and prints the outcomes as JSON. Run it on one core. Its arguments
 * are an empty directory, the isolation setting, and the longest wait for a core in milliseconds. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { Worker } from "node:worker_threads"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Sandboxes from "../../../src/runtime/executor/sandbox/Sandboxes.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const [dataDir = "", isolation, maxCpuWaitMs] = process.argv.slice(2)
const cache = Path.join(dataDir, "folders")
Fs.mkdirSync(cache)
const sandboxes = isolation === "required"
  ? await Sandboxes.open({ dataDir, cgroup: false, grants: [], hidden: [] })
  : undefined
const pool = ExecutorPool.make({
  sandboxes,
  spares: 0,
  concurrentStarts: 8,
  listenMs: 3000,
  initTimeoutMs: 3000,
  maxCpuWaitMs: Number(maxCpuWaitMs)
})

/** Takes 0.8 s of CPU time, however long it has to wait for it. */
const work = `for (const began = process.threadCpuUsage();;) {
  const { system, user } = process.threadCpuUsage(began)
  if (system + user > 800_000) break
}`
const server = {
  "index.mjs": `import { createServer } from "node:http"
    ${work}
    setTimeout(() => createServer((_, response) => response.end()).listen(process.env.PORT, "127.0.0.1"), 200)`
}
const handler = (name: string, code: string): Executor.StartSpec => {
  const bundlePath = Path.join(dataDir, `${name}.mjs`)
  Fs.writeFileSync(bundlePath, code)
  return Calls.spec(name, { bundlePath })
}
const specs: Readonly<Record<string, Executor.StartSpec>> = {
  handler: handler("handler", `${work}; export default () => new Response("")`),
  health: {
    ...handler("health", `export default () => { ${work}; return new Response("") }`),
    options: { health: "/" }
  },
  hung: handler("hung", "await new Promise((resolve) => setTimeout(resolve, 1e9))"),
  app: Apps.write(cache, { entry: "index.mjs" }, server),
  script: Apps.write(cache, { script: "node index.mjs" }, server),
  command: Apps.write(cache, { command: [process.execPath, "index.mjs"] }, server)
}

const rival = new Worker("for (;;);", { eval: true })
const outcomes = await Promise.all(
  Object.entries(specs).map(async ([name, spec]) => [
    name,
    await pool.start(spec).then(() => "started", ({ reason }: Executor.StartError) => reason)
  ])
)
await rival.terminate()
await pool.close()
console.log(JSON.stringify(Object.fromEntries(outcomes)))
