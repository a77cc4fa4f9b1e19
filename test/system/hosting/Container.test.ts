/** Tests the image built from `examples/container`. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { afterAll } from "vitest"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import * as Installed from "../../tools/Installed.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { call, freePort } from "./Calls.ts"
import * as Podman from "./Podman.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-container-"))
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

/** A function that orphans a process and lists zombies. */
const source = `import { execFile, execFileSync } from "node:child_process"
import { readdirSync, readFileSync } from "node:fs"
import { promisify } from "node:util"

const states = () => readdirSync("/proc").filter((name) => /^[0-9]+$/.test(name)).map((pid) => {
  try {
    return readFileSync("/proc/" + pid + "/stat", "latin1").replace(/^.*[)] /, "")[0]
  } catch {
    return ""
  }
})

export default async (request: Request) => {
  const { searchParams } = new URL(request.url)
  await promisify(execFile)("sleep", [searchParams.get("wait") ?? "0"])
  if (searchParams.has("leave")) execFileSync("sh", ["-c", "sleep 0 &"])
  return Response.json({ user: process.getuid?.(), ended: states().filter((state) => state === "Z").length })
}
`

const shoal = async (...args: ReadonlyArray<string>): Promise<string> => {
  const { code, stderr, stdout } = await Spawned.run(args, { entry: Spawned.realEntry })
  assert.strictEqual(code, 0, stderr)
  return stdout
}

describe("examples/container", () => {
  it("builds an image that runs unprivileged, reaps orphans and stops without losing calls", async () => {
    await using podman = await Podman.start(folder)
    await Podman.importNode(podman, folder)
    const file = Path.join(Installed.root, "examples/container/Dockerfile")
    const context = Installed.unpack(Path.join(folder, "package"))
    const built = ["--build-arg", "NODE=localhost/node", "--tag", "localhost/shoal", "--file", file, context]
    await podman.run("build", ...podman.limits, ...built)

    const port = await freePort()
    const key = (await shoal("key", "generate")).trim()
    const options = [
      "--read-only",
      "--cap-drop=all",
      "--publish",
      `127.0.0.1:${port}:8080`,
      "--env",
      `SHOAL_KEY=${key}`
    ]
    await podman.run("run", "--detach", "--name", "node", ...podman.limits, ...options, "localhost/shoal")
    const server = `http://127.0.0.1:${port}`
    await waitUntil("the node to be ready", async () => (await call(`${server}/readyz`)).status === 200)
    Fs.writeFileSync(Path.join(folder, "leaver.ts"), source)
    Fs.writeFileSync(Path.join(folder, "cluster.key"), key, { mode: 0o600 })
    await shoal(
      "deploy",
      Path.join(folder, "leaver.ts"),
      "--server",
      server,
      "--key-file",
      Path.join(folder, "cluster.key")
    )
    const leaver = `${server}/function/leaver`
    for (let times = 0; times < 5; times++) assert.strictEqual((await call(`${leaver}?leave`)).status, 200)
    const look = async () => JSON.parse((await call(leaver)).body)
    await waitUntil("ended processes to be cleared away", async () => (await look()).ended === 0, 5000)
    assert.strictEqual((await look()).user, 1000)

    const long = call(`${leaver}?wait=4`)
    await podman.run("stop", "--time", "60", "node")
    assert.strictEqual((await long).status, 200)
    assert.strictEqual((await podman.run("inspect", "--format", "{{.State.ExitCode}}", "node")).trim(), "0")
  })
})
