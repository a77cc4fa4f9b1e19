/** Request bodies that stay open while their handler runs, on every path through the gateway. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import * as Nodes from "../../runtime/gateway/Nodes.ts"
import { bundled } from "../../tools/Command.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { shoal } from "./LocalCluster.ts"
import * as Site from "./Site.ts"
import * as Tus from "./Tus.ts"

describe("two nodes", () => {
  let nodes: Site.Site
  const routes = new Map<string, Site.Routes>()

  beforeAll(async () => {
    const runtimes = ["worker", "process"]
    nodes = await Site.start(2, { entry: await bundled() })
    const file = Path.join(nodes.cluster.folder, "app", "index.mjs")
    Fs.cpSync(Path.join(import.meta.dirname, "servers/streams-node/index.mjs"), file)
    for (const runtime of runtimes) {
      const port = runtime === "worker" ? ["--env=PORT=3000"] : []
      routes.set(runtime, await nodes.deploySingle(runtime, file, [`--runtime=${runtime}`, ...port]))
    }
  })
  afterAll(() => nodes?.cluster.stop())

  describe.each(
    [["worker", "local"], ["worker", "forwarded"], ["process", "local"], ["process", "forwarded"]] as const
  )(
    "a %s, %s",
    (runtime, route) => {
      const host = `${runtime}.test`
      const portOf = () => routes.get(runtime)?.[route].plain ?? 0
      const seen = async () => JSON.parse((await Nodes.call({ port: portOf() }, "/", { headers: { host } })).text)
      /** Sends the start of a body, and keeps the request open. */
      const post = (path: string, headers: Http.OutgoingHttpHeaders) => {
        const target = { host: "127.0.0.1", port: portOf(), path, method: "POST", agent: false }
        const request = Http.request({ ...target, headers: { host, ...headers } }).on("error", () => {})
        request.write("x".repeat(1000))
        // A client that is never silent is not mistaken for one that waits for the response.
        const timer = setInterval(() => request.write("x".repeat(1000)), 250)
        return request.once("close", () => clearInterval(timer))
      }

      it("receives 40 live uploads at once", async () => {
        const { live } = await seen()
        const uploads = Array.from({ length: 40 }, () => post("/live", { "content-type": "application/x-ndjson" }))
        await waitUntil("all uploads have arrived", async () => (await seen()).live === live + 40)
        for (const upload of uploads) upload.destroy()
        expect((await seen()).options).toBe(0)
      })

      it.each([
        ["/echo", { "content-type": "application/json" }, 200],
        ["/echo", { "content-length": 1_000_000 }, 200],
        ["/refuse", { "content-type": "multipart/form-data; boundary=a" }, 401]
      ])("answers %s before a body with %j is complete", async (path, headers, status) => {
        const request = post(path, headers)
        const [response] = await once(request, "response")
        response.on("error", () => {})
        request.destroy()
        expect(response.statusCode).toBe(status)
      })

      it("resumes a tus upload", async () => expect(await Tus.upload(portOf(), host)).toBe("finished"))
    }
  )

  it("starts a Procfile line that assigns UID", async () => {
    const [node, app] = [nodes.cluster.node("n1"), Path.join(nodes.cluster.folder, "uid")]
    Project.write(app, {
      Procfile: "web: UID=1234; node server.js $UID\n",
      "server.js": `require("node:http").createServer((_, out) => out.end(process.argv[2])).listen(process.env.PORT)`
    })
    const { code, stderr } = await shoal(["deploy", app, "--server", node.http], { env: nodes.env })
    expect(code, stderr).toBe(0)
    expect((await node.call("/function/uid")).body).toBe("1234")
  })
})
