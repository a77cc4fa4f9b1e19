/** Start scripts and health checks on a real cluster. The tests run in order. */
import { expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { shoal, waitUntil } from "./LocalCluster.ts"
import * as SharedCluster from "./SharedCluster.ts"

const cluster = await SharedCluster.use()

const run = (...args: ReadonlyArray<string>) => shoal([...args, "--server", cluster.node("n1").http])

const deploy = async (expected: number, code: string, ...flags: ReadonlyArray<string>): Promise<string> => {
  const directory = Fs.mkdtempSync(Path.join(cluster.folder, "app-"))
  const scripts = { prestart: "echo migrated", start: "MODE=live node server.js" }
  Fs.writeFileSync(Path.join(directory, "package.json"), JSON.stringify({ scripts }))
  Fs.writeFileSync(Path.join(directory, "server.js"), code)
  const { code: status, stderr, stdout } = await run("deploy", directory, "--name", "shop", "--replace", ...flags)
  expect(status, stdout + stderr).toBe(expected)
  return stdout + stderr
}

const serve = (handler: string) => `require("http").createServer((req, res) => ${handler}).listen(process.env.PORT);`
const get = async (path = "/") => (await cluster.node("n2").call(`/function/shop${path}`)).body

it("deploys a version that passes its health check, and repeats its warnings", async () => {
  const metrics = `require("http").createServer().listen(9464);`
  const code = metrics + serve(`req.url === "/crash" ? process.exit(1) : res.end(process.env.MODE)`)
  expect(await deploy(0, code, "--health", "/up")).toContain("port 9464 is not opened")
  expect((await cluster.node("n2").call("/function/shop")).body).toBe("live")
})

it("keeps the live version if a new one fails, and shows the new one's output", async () => {
  const [exits, unhealthy, waits] = await Promise.all([
    deploy(1, `${serve("res.end()")} setTimeout(() => { console.error("bad password"); process.exit(1) }, 500)`),
    deploy(1, serve("res.writeHead(500).end()"), "--health", "/up", "--startup-timeout", "5s"),
    deploy(
      1,
      `console.warn("shoal: an early warning"); for (let i = 0; i < 30; i++) console.error(i);
      process.on("SIGTERM", () => {}); console.error("waiting for the database"); setInterval(() => process.env.PORT, 99)`,
      "--startup-timeout=5s",
      "--shutdown-grace=1s"
    )
  ])
  expect(exits).toMatch(/after starting: it exited with code 1[^]*migrated[^]*bad password[^]*still serving/)
  expect(unhealthy).toMatch(/GET \/up returned 500[^]*migrated/)
  expect(waits).toMatch(/did not listen on process.env.PORT within 5 s[^]*waiting for the database[^]*an early warning/)
  expect(await get()).toBe("live")
  expect((await run("doctor")).stdout).not.toContain("crash loop")
})

it("reports a crash loop", async () => {
  expect(await get()).toBe("live")
  await waitUntil("doctor reports the crash loop", async () => {
    await get("/crash")
    if (!(await cluster.node("n1").call("/system/doctor")).body.includes("shop is in a crash loop")) return false
    const { code, stdout } = await run("doctor")
    return code === 1 && stdout.includes("shop is in a crash loop")
  })
})
