/** Habits of real apps and their operators that a stricter default could break. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Scripts from "../../../src/contract/Scripts.ts"
import * as Project from "../../bundler/Project.ts"
import { bundled } from "../../tools/Command.ts"
import { LocalCluster, shoal } from "./LocalCluster.ts"

const exec = promisify(execFile)
const app = (handle: string) => ({
  "package.json": JSON.stringify({ scripts: { start: "node server.js" } }),
  "server.js": `require("node:http").createServer((request, response) => { ${handle} }).listen(process.env.PORT)`
})

describe("on one node", () => {
  const env = { SHOAL_KEY: btoa("TEST ONLY, not a secret: key 1.."), SHOAL_SERVER: "" }
  let cluster: LocalCluster
  let entry = ""
  const at = (name: string) => Path.join(cluster.folder, name)
  const run = async (args: ReadonlyArray<string>, input = "") => {
    const result = await shoal(args, { env, entry, input })
    expect(result.code, result.stderr).toBe(0)
    return result.stdout + result.stderr
  }
  const deploy = (name: string, files: Record<string, string>, ...flags: ReadonlyArray<string>) => {
    Project.write(at(name), files)
    return run(["deploy", at(name), ...flags])
  }
  const get = (path: string) => cluster.node("n1").call(`/function/${path}`)
  const commandLine = (...args: ReadonlyArray<string>) =>
    [process.execPath, entry, ...args].map(Scripts.quote).join(" ")

  beforeAll(async () => {
    cluster = await LocalCluster.empty({ env: { SHOAL_KEY: env.SHOAL_KEY }, args: ["--isolation=off"] })
    entry = await bundled()
    env.SHOAL_SERVER = (await cluster.add("n1")).http
    await cluster.settled(1)
    await run(["secret", "set", "PASSWORD"], "hunter2-hunter2")
    await deploy(
      "shop",
      app(`response.writeEarlyHints({ link: "</a.css>; rel=preload" }), response.end("page")`),
      "--secret=PASSWORD"
    )
  })
  afterAll(() => cluster?.stop())

  it("an app with tenants passes its health check", async () => {
    const tenants = app(
      `response.writeHead(request.headers.host === "tenants.test" ? 302 : 500, { location: "/login" }).end()`
    )
    await deploy("tenants", tenants, "--health=/", "--domain=tenants.test", "--domain=*.tenants.test")
    expect((await cluster.node("n1").call("/", { headers: { host: "tenants.test" } })).status).toBe(302)
  })

  it("a secret reaches no log file, and no other file without a warning", async () => {
    const command = commandLine("run", "shop", "--", "echo connecting with $PASSWORD")
    const { stderr } = await exec("sh", ["-c", `${command} >>log 2>&1 </dev/null && ${command} >data </dev/null`], {
      cwd: cluster.folder,
      env: { ...process.env, ...env }
    })
    expect(Fs.readFileSync(at("log"), "utf8")).toContain("connecting with [secret]")
    expect(Fs.readFileSync(at("data"), "utf8") + stderr).toMatch(/with \[secret\]|hunter2[^]*written .* unmasked/)
  })

  it("a server whose every call hangs is replaced", async () => {
    await deploy(
      "leaky",
      {
        "Procfile": "web: python3 server.py",
        "server.py": `import http.server, os, threading
connection = threading.Lock()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        connection.acquire()
        if self.path != "/leak": connection.release()
        self.send_response(204)
        self.end_headers()
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
`
      },
      "--timeout=1s",
      "--instances=1"
    )
    await expect.poll(async () => (await get("leaky/leak")).status).toBe(204)
    expect((await get("leaky/")).status).toBe(504)
    await expect.poll(async () => (await get("leaky/")).status).toBe(204)
  })

  it("a site with server code serves the files that it lists", async () => {
    const published = {
      "config.json": "{}",
      "data/places.db": "places",
      "settings-en.json": "{}",
      "api/client.js": "export default (blob) => new Response(blob)",
      "js/bus.js": `import "events"`,
      "examples/read.js": `require("fs")`,
      "examples/hello.php": "<?php echo 1;",
      "install.js": `require("fs")`
    }
    await deploy("site", {
      ...published,
      "function.json": JSON.stringify({ public: ["index.html", ...Object.keys(published)] }),
      "sitemap.js": `require("fs")`,
      "guide.md": "[code](examples/read.js ':include')",
      "index.html": `<script type="importmap">{ "imports": { "client": "./api/client.js", "app/": "./js/" } }</script>
<script type="module">import "app/bus.js"
fetch(\`\${base}config.json\`), fetch(\`\${base}data/places.db\`), fetch(\`settings-\${language}.json\`)</script>
<a download href="examples/hello.php">Example</a> <pre>curl https://tool.example.test/install.js | node</pre>`
    }, "--domain=tool.example.test")
    for (const [path, body] of Object.entries(published)) expect(await get(`site/${path}`)).toMatchObject({ body })
  })

  it("a volume that is too large leaves the rest with a backup", async () => {
    await deploy("large", app("response.end()"), "--volume=data")
    await run(["volume", "snapshot", "large"])
    await run(["run", "large", "--", "truncate -s 3G data/sparse"])
    await shoal(["backup", at("nightly.tar")], { env, entry })
    expect(await run(["restore", at("nightly.tar"), "--dry-run"])).toMatch(/shop +unchanged/)
  })

  it("a Python client gets the page, and not its hints", async () => {
    const script = `import http.client, sys
client = http.client.HTTPConnection(sys.argv[1])
client.request("GET", "/function/shop/")
print(client.getresponse().read().decode())`
    expect((await exec("python3", ["-c", script, new URL(env.SHOAL_SERVER).host])).stdout).toBe("page\n")
  })

  it("a detached job finishes, or the command says that it was ended", async () => {
    const output = await run([
      "run",
      "shop",
      "--",
      `setsid sh -c 'sleep 3; echo done >${at("job")}' >/dev/null 2>&1 & sleep 1`
    ])
    await expect.poll(() => /ended 2 detached processes.*background process/.test(output) || Fs.existsSync(at("job")))
      .toBe(true)
    expect(await run(["run", "shop", "--", "true | true"])).not.toContain("detached")
  })

  it("the pause of snapshots can be turned off", async () => {
    expect(await run(["volume", "set", "large", "--max-pause=0"])).toMatch(/max pause +0/)
  })
})
