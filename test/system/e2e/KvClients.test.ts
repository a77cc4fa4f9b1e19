/** Reaches the key-value store from routes, apps, commands and Python, on real nodes. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import * as Path from "node:path"
import { build } from "rolldown"
import * as Site from "./Site.ts"

const root = Path.resolve(import.meta.dirname, "../../..")

const count = `context.env.OWN.increment("n")`

const worker = `import { env } from "cloudflare:workers"
  import { Kv } from "shoal/kv"
  await env.OWN.put("loaded", "at the top level")
  const error = await env.OWN.get("").catch((error) => error)
  export default {
    fetch: async (_, given) =>
      new Response(error instanceof Kv.KvError && await Kv.open("OWN").get("loaded") && await given.OWN.get("loaded"))
  }`

const python = `import http.server, os, sys, urllib.error, urllib.request

def kv(method, path, data=None):
    headers = {"Authorization": "Bearer " + os.environ["SHOAL_KV_TOKEN"]}
    try:
        return urllib.request.urlopen(urllib.request.Request(os.environ["SHOAL_KV_URL"] + path, data, headers, method=method)).read()
    except urllib.error.HTTPError as error:
        return b"%d" % error.code

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = kv("PUT", "/URLS/big", bytes(30_000_000)) if self.path == "/big" else kv("GET", "/URLS" + self.path)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)

if len(sys.argv) > 1:
    kv("PUT", "/URLS/" + sys.argv[1], b"https://python.test/")
    print(os.environ["SHOAL_KV_TOKEN"])
else:
    http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
`

describe.each(["off", "required"])("key-value clients with isolation %s", (isolation) => {
  let site: Site.Site
  beforeAll(async () => void (site = await Site.start(2, { args: [`--isolation=${isolation}`] })))
  afterAll(() => site?.cluster.stop())
  const call = (path: string) => site.cluster.node("n1").call(`/function/${path}`)
  const text = async (path: string) => (await call(path)).body

  it("binds cloudflare:workers and shoal/kv while the module loads", async () => {
    const folder = site.write("worker", { "index.js": worker, "function.json": `{"type":"cloudflare","kv":["OWN"]}` })
    // The process runtime would upload the whole of a linked checkout.
    site.write("worker/node_modules/shoal", { "package.json": `{ "exports": { "./kv": "./kv.mjs" } }` })
    const input = Path.join(root, "src/sdk/kv/index.ts")
    await build({ input, platform: "node", output: { file: Path.join(folder, "node_modules/shoal/kv.mjs") } })
    const member = worker.replace(/.*/, `const env = { OWN: Kv.open("OWN") }`)
    for (const [index, flag] of ["--runtime=worker", "--runtime=process", "--group=g"].entries()) {
      // A function with a router would move out of its group.
      if (flag === "--group=g") site.write("worker", { "index.js": member, "function.json": `{"kv":["OWN"]}` })
      await site.run("deploy", folder, `--name=worker${index}`, flag)
      expect(await text(`worker${index}`)).toBe("at the top level")
    }
    expect(await site.run("functions", "worker2")).not.toContain("moved out")
  })

  it("binds the handlers that have no env argument", async () => {
    const files = {
      lambda: `export const handler = async (event, context) => ({ statusCode: 200, body: String(await ${count}) })`,
      netlify: `export default async (_, context) => Response.json(await ${count})`,
      openfaas: `export default async (_, context) => context.succeed(String(await ${count}))`,
      cloudflare: `addEventListener("fetch", (event) => event.respondWith(OWN.increment("n").then(Response.json)))`
    }
    const routes = Object.keys(files).map((type) => ({ path: `/${type}`, file: `${type}.js`, type }))
    await site.deploy("routed", {
      ...Object.fromEntries(Object.entries(files).map(([type, code]) => [`${type}.js`, code])),
      "function.json": JSON.stringify({ routes, kv: ["OWN"] })
    })
    for (const [index, { path }] of routes.entries()) expect(await text(`routed${path}`)).toBe(`${index + 1}`)
    await site.deploy("lambda", { "index.js": files.lambda }, "--kv=OWN")
    expect(await text("lambda")).toBe("1")
  })

  it("leaves a function its own SHOAL_KV_CLIENT", async () => {
    const code = `export default async (_, env) => new Response(env.SHOAL_KV_CLIENT + await env.OWN.increment("n"))`
    await site.deploy("own", { "index.js": code }, "--kv=OWN", "--env=SHOAL_KV_CLIENT=redis")
    expect(await text("own")).toBe("redis1")
  })

  it("shares the example's links with a Python app and its commands", async () => {
    await site.run("deploy", Path.join(root, "examples/functions/links"))
    const post = () => site.cluster.node("n1").call("/function/links", { method: "POST", body: "https://long.test/" })
    const code = Path.basename((await post()).body.trim())
    const more = await Promise.all(Array.from({ length: 11 }, post))
    expect(more.filter(({ status }) => status !== 201)).toMatchObject([{ status: 429 }, { status: 429 }])
    const settings = {
      command: "python3 app.py",
      release: "python3 app.py release",
      processes: { worker: "python3 app.py worker && sleep 1000" },
      kv: { URLS: "links" }
    }
    await site.deploy("python", { "app.py": python, "function.json": JSON.stringify(settings) })
    expect([await text(`python/${code}`), await text("python/big")]).toEqual(["https://long.test/", "413"])
    const { code: exitCode, stderr } = await site.attempt(["run", "python", "--", "python3 app.py run >&2"])
    expect([exitCode, stderr]).toEqual([0, expect.stringMatching(/^\[secret\]/m)])
    for (const key of ["release", "worker", "run"]) {
      await expect.poll(() => call(`links/${key}`)).toMatchObject({ headers: { location: "https://python.test/" } })
    }
  })
})
