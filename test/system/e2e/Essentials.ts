/** Tests for what most deployments use: an app, a server in another language and a background process, over HTTPS. */
import { it } from "@effect/vitest"
import type { Site } from "./Site.ts"

const python = `import os
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"python " + self.path.encode())

HTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Handler).serve_forever()
`

export const suite = (site: () => Site): void => {
  it("serves a Node.js app, and runs its release command and background process", async () => {
    const { deploy, expectEverywhere, expectLogged } = site()
    await deploy(
      "app",
      {
        "package.json": JSON.stringify({ scripts: { start: "node server.js" } }),
        "server.js": `require("node:http")
          .createServer((request, response) => response.end(request.headers["x-forwarded-proto"]))
          .listen(process.env.PORT)`,
        "worker.js": `console.log("the worker runs"); setInterval(() => {}, 1000)`
      },
      "--health=/",
      "--release=echo the release ran",
      "--process=worker=node worker.js"
    )
    await expectEverywhere("app", "/", "https")
    await expectLogged("app", /the release ran[^]*the worker runs/)
  })

  it("serves a Python server from its Procfile", async () => {
    await site().deploy("python", { Procfile: "web: python3 server.py\n", "server.py": python }, "--health=/")
    await site().expectEverywhere("python", "/a?b", "python /a?b")
  })
}
