/** Kills a node and all its processes at once, so that none of them cleans up, and starts it again without root. */
import { describe, expect, it, onTestFinished } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import * as Leftovers from "../../tools/Leftovers.ts"
import { ended, LocalCluster, shoal } from "./LocalCluster.ts"

/** Locks directories wherever it can write, so that the test does not depend on bubblewrap's support for overlays. */
const server = `const fs = require("node:fs")
const lock = (parent) => {
  for (const [name, mode] of [["read-only", 0o555], ["unreadable", 0]]) {
    fs.mkdirSync(parent + "/" + name)
    fs.writeFileSync(parent + "/" + name + "/.file.tmp", "kept")
    fs.chmodSync(parent + "/" + name, mode)
  }
}
require("node:http").createServer((request, response) => {
  if (request.url === "/lock") for (const parent of [".", "/tmp", "data"]) lock(parent)
  fs.readFile("data" + request.url + "/.file.tmp", (error, text) => response.end(error?.code ?? text))
}).listen(process.env.PORT)`

const cutPower = async ({ folder, nodes }: LocalCluster): Promise<void> => {
  // Stopped processes cannot react to each other's deaths.
  Leftovers.end(Leftovers.processes(folder), "SIGSTOP")
  Leftovers.end(Leftovers.processes(folder))
  await Promise.all(nodes.map(ended))
  expect(await Leftovers.wait(folder, () => false)).toEqual([])
}

describe.runIf(process.platform === "linux")("after a power cut, an isolating node", () => {
  it("starts unattended, keeps its volume, and removes the files of its sandboxes", async () => {
    const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
    const cluster = await LocalCluster.empty({ env, args: ["--isolation=required"] })
    onTestFinished(() => cluster.stop())
    const at = (path: string): string => Path.join(cluster.folder, path)
    const call = async (path: string) => (await cluster.node("n1").call(`/function/app/${path}`)).body
    const node = await cluster.add("n1")
    await expect.poll(() => node.stdout).toContain(`"event":"ready"`)
    expect(Fs.readFileSync(`/proc/${node.process.pid}/status`, "utf8")).toMatch(/^CapEff:\s+0+$/m)
    Project.write(at("app"), { "package.json": `{ "scripts": { "start": "node server.js" } }`, "server.js": server })
    const deployed = await shoal(["deploy", at("app"), "--volume=data", "--server", node.http], { env })
    expect(deployed.code, deployed.stderr).toBe(0)
    await call("lock")

    await cutPower(cluster)
    expect(Fs.globSync(at("n1/folders/sandbox-*/tmp/unreadable"))).toHaveLength(1)
    const sockets = Fs.globSync(at("shoal-executor-*"))
    const left = [...Fs.globSync(at("n1/folders/{sandbox,work}-*")), ...sockets, at("n1/folders.old")]
    // A sandbox can also write beside its socket, and a data directory may be the root of a file system.
    for (const path of [...sockets.map((each) => `${each}/locked`), at("n1/lost+found")]) {
      Project.write(path, { file: "" })
      Fs.chmodSync(path, 0)
    }

    await cluster.again(node)
    await expect.poll(() => call("read-only")).toBe("kept")
    expect(await call("unreadable")).toBe("EACCES")
    await expect.poll(() => left.filter((path) => Fs.existsSync(path))).toEqual([])
    expect(Fs.statSync(at("n1/lost+found")).mode & 0o777).toBe(0)

    for (const command of [["remove"], ["volume", "remove"]]) {
      const removed = await shoal([...command, "app", "--server", cluster.node("n1").http], { env })
      expect(removed.code, removed.stderr).toBe(0)
    }
    await expect.poll(() => Fs.readdirSync(at("n1/volumes/data"))).toEqual([])
  })
})
