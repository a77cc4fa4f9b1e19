/** The process runtime in a real cluster. The tests run in order, and the last one kills the nodes. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Apps from "../../runtime/executor/Apps.ts"
import * as AppUpload from "./AppUpload.ts"
import { LocalCluster, waitUntil } from "./LocalCluster.ts"

const python = (release: number): AppUpload.App => ({
  name: "python",
  launch: { command: "python3 server.py" },
  files: {
    "server.py": `
import json, os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        text = self.rfile.read(int(self.headers["content-length"])).decode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"text": text, "release": ${release}, "pid": os.getpid(), "cwd": os.getcwd()}).encode())

ThreadingHTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Handler).serve_forever()
`
  }
})

describe("the process runtime", () => {
  let cluster: LocalCluster
  const deploy = async (app: AppUpload.App) => {
    const { body, status } = await AppUpload.deploy(cluster.node("n1"), app)
    assert.isBelow(status, 300, body)
  }
  const post = async (node = "n1") =>
    JSON.parse((await cluster.node(node).call("/function/python", { method: "POST", body: "héllo" })).body)

  beforeAll(async () => {
    cluster = await LocalCluster.start(2)
    await deploy(python(1))
  })

  afterAll(async () => {
    await cluster?.stop()
  })

  it("serves a Python app through every node", async () => {
    for (const node of ["n1", "n2"]) assert.include(await post(node), { text: "héllo", release: 1 })
  })

  it("keeps the live version if an interpreter is missing", async () => {
    const { body } = await AppUpload.deploy(cluster.node("n1"), { name: "python", launch: { command: ["python0"] } })
    assert.match(body, /python0 .*not found/)
    assert.include(await post(), { release: 1 })
  })

  it("scales and queues a burst at a concurrency of 1", async () => {
    const code = `
      let running = 0
      exports.handler = async () => {
        const concurrent = ++running
        await new Promise((resolve) => setTimeout(resolve, 200))
        running--
        return { concurrent, pid: process.pid }
      }`
    const limits = { concurrency: 1, instances: 2, timeoutMs: 120_000 }
    await deploy({ name: "lambda", launch: { entry: "index.js" }, files: { "index.js": code }, limits })
    await waitUntil("a second instance", async () => {
      const responses = await Promise.all([1, 2, 3].map(() => cluster.node("n1").call("/function/lambda")))
      return new Set(responses.map(({ body }) => JSON.parse(body).pid)).size > 1
    })
    const responses = await Promise.all(Array.from({ length: 24 }, () => cluster.node("n1").call("/function/lambda")))
    for (const { body } of responses) assert.include(body, `"concurrent":1,`)
  })

  it("stops a replaced version without waiting for its idle timeout", async () => {
    const { pid } = await post()
    await deploy(python(2))
    assert.include(await post(), { release: 2 })
    await waitUntil("the old version's exit", () => Apps.hasExited(pid))
  })

  it("leaves no process or working directory behind when the node is killed", async () => {
    const { cwd, pid } = await post()
    assert.isFalse(Apps.hasExited(pid))
    for (const node of cluster.alive) node.kill("SIGKILL")
    await waitUntil("the cleanup", () => Apps.hasExited(pid) && !Fs.existsSync(cwd))
  })
})
