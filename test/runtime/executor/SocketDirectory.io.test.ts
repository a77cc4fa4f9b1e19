import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { SocketDirectory } from "../../../src/runtime/executor/pool/SocketDirectory.ts"

const source = new URL("../../../src/runtime/executor/pool/SocketDirectory.ts", import.meta.url).href

describe("SocketDirectory", () => {
  it("removes the folders of killed nodes and nothing else", async () => {
    const parent = Fs.mkdtempSync("/tmp/shoal-sockets-")
    try {
      const running = new SocketDirectory(parent)
      await running.cleanup
      const kept = [Path.basename(running.path), "shoal-executor-recent", "unrelated"]
      const script =
        `new (await import("${source}")).SocketDirectory("${parent}"); process.kill(process.pid, "SIGKILL")`
      assert.strictEqual(spawnSync(process.execPath, ["--input-type=module", "-e", script]).signal, "SIGKILL")
      for (const name of ["shoal-executor-recent", "shoal-executor-unused", "unrelated"]) {
        Fs.mkdirSync(Path.join(parent, name))
      }
      for (const name of ["shoal-executor-unused", "unrelated", running.path]) {
        Fs.utimesSync(Path.resolve(parent, name), 0, 0)
      }
      assert.lengthOf(Fs.readdirSync(parent), 5)
      const next = new SocketDirectory(parent)
      await next.cleanup
      assert.sameMembers(Fs.readdirSync(parent), [...kept, Path.basename(next.path)])
    } finally {
      Fs.rmSync(parent, { recursive: true })
    }
  })
})
