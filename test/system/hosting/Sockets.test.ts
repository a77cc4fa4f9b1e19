/** Tests socket activation: calls queue in the kernel during a restart and then reach the latest version. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Net from "node:net"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { afterAll } from "vitest"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { type Answer, call, freePort } from "./Calls.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-sockets-"))
const at = (name: string) => Path.join(folder, name)
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

/** A fake service manager that holds the socket and restarts the node. A `pause` file delays it, and a `stop` file
 * ends it. */
const script = `
while [ ! -e "$FOLDER/stop" ]; do
  sh -c 'LISTEN_PID=$$ exec "$0" "$@"' "$@" || exit
  while [ -e "$FOLDER/pause" ]; do : > "$FOLDER/paused"; sleep 0.1; done
done`

const shoal = async (...args: ReadonlyArray<string>) => {
  const { code, stderr } = await Spawned.run(args, { entry: Spawned.realEntry })
  assert.strictEqual(code, 0, stderr)
}

const deploy = (text: string, server: string) => {
  Fs.writeFileSync(at("greet.ts"), `export default () => new Response("${text}")`)
  return shoal("deploy", at("greet.ts"), "--server", server)
}

describe("An inherited socket", () => {
  it("is rejected with the cause if it is a Unix socket", async () => {
    const node = [process.execPath, Spawned.realEntry, "up", "--name=u", "--bind=127.0.0.1:0", `--data-dir=${at("u")}`]
    const manager = Spawned.startCommand("systemd-socket-activate", ["-l", at("http.sock"), ...node])
    await waitUntil("the socket", () => manager.stderr().includes("Listening"))
    Net.connect(at("http.sock")).on("error", () => {}).end()
    const { code, stderr } = await manager.ended
    assert.strictEqual(code, 1)
    assert.include(stderr, "inherited a Unix socket, but it needs a TCP socket")
  })

  it("queues calls during a restart without losing any or serving stale versions", async () => {
    const common = ["--bind", "127.0.0.1:0", "--profile", "local"]
    const other = Spawned.start([
      "up",
      "--name",
      "b",
      "--http",
      "127.0.0.1:0",
      "--data-dir",
      at("b"),
      "--json",
      ...common
    ], {
      entry: Spawned.realEntry
    })
    const ready = JSON.parse((await other.until(/\{.*\}/))[0])
    const port = await freePort()
    const server = `http://127.0.0.1:${port}`
    const node = [process.execPath, Spawned.realEntry, "up", "--name", "a", "--http", "127.0.0.1:1", ...common]
    const settings = ["--join", ready.gossip, "--data-dir", at("a")]
    const passed = ["FOLDER", "PATH", "SHOAL_LINGER"].flatMap((name) => ["-E", name])
    const manager = Spawned.startCommand(
      "systemd-socket-activate",
      ["-l", `127.0.0.1:${port}`, "--fdname=http", ...passed, "sh", "-c", script, "sh", ...node, ...settings],
      { FOLDER: folder }
    )
    const answers: Array<Answer> = []
    let calling = true
    try {
      await waitUntil("the node to be ready", async () => (await call(`${server}/readyz`)).status === 200)
      await deploy("old", server)
      const callers = Array.from({ length: 4 }, async () => {
        while (calling) answers.push(await call(`${server}/function/greet`))
      })
      const runs = () => [...new Set(answers.map(({ run }) => run))]
      await waitUntil("calls", () => runs().length === 1)
      await shoal("leave", "--server", server)
      await waitUntil("calls to reach the next run", () => runs().length === 2)

      Fs.writeFileSync(at("pause"), "")
      await shoal("leave", "--server", server)
      await waitUntil("the end of that run", () => Fs.existsSync(at("paused")))
      await deploy("new", `http://${ready.http}`)
      Fs.rmSync(at("pause"))
      await waitUntil("calls to reach the last run", () => runs().length === 3)
      calling = false
      await Promise.all(callers)
      const last = runs().at(-1)
      const wrong = answers.filter(({ body, run, status }) => status !== 200 || body !== (run === last ? "new" : "old"))
      assert.deepStrictEqual(wrong, [])
    } finally {
      calling = false
      Fs.writeFileSync(at("stop"), "")
      Fs.rmSync(at("pause"), { force: true })
      await shoal("leave", "--server", server)
      assert.strictEqual((await manager.ended).code, 0)
      await shoal("leave", "--server", `http://${ready.http}`)
      await other.ended
    }
  })
})
