import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs/promises"
import * as Os from "node:os"
import * as Path from "node:path"
import * as DataDirectory from "../../src/os/DataDirectory.ts"

const refusal = (folder: string): Promise<string> => DataDirectory.make(folder).then(() => "made", String)

describe("DataDirectory", () => {
  it("succeeds when another process creates the parent concurrently", async () => {
    const root = await Fs.mkdtemp(Path.join(Os.tmpdir(), "shoal-folder-"))
    try {
      for (let round = 0; round < 20; round++) {
        const parent = Path.join(root, String(round))
        await Promise.all([DataDirectory.make(Path.join(parent, "n1")), Fs.mkdir(parent, { recursive: true })])
        assert.deepStrictEqual(await Fs.readdir(parent), ["n1"])
      }
    } finally {
      await Fs.rm(root, { recursive: true })
    }
  })

  it("creates missing directories as owner-only and leaves existing ones alone", async () => {
    const root = await Fs.mkdtemp(Path.join(Os.tmpdir(), "shoal-folder-"))
    try {
      const deep = Path.join(root, "a", "b", "c")
      await Promise.all([DataDirectory.make(deep), DataDirectory.make(deep), DataDirectory.make(Path.join(root, "a"))])
      assert.strictEqual((await Fs.stat(deep)).mode & 0o777, 0o700)
      await DataDirectory.make(deep)
      await Fs.writeFile(Path.join(root, "file"), "")
      assert.match(await refusal(Path.join(root, "file")), /EEXIST/)
      assert.match(await refusal(Path.join(root, "file", "below")), /ENOTDIR/)
    } finally {
      await Fs.rm(root, { recursive: true })
    }
  })

  it("leaves no temporary file when it cannot replace a file", async () => {
    const root = await Fs.mkdtemp(Path.join(Os.tmpdir(), "shoal-folder-"))
    try {
      await Fs.mkdir(Path.join(root, "taken"))
      assert.match(await DataDirectory.put(Path.join(root, "taken"), "new").then(() => "written", String), /EISDIR/)
      assert.deepStrictEqual(await Fs.readdir(root), ["taken"])
    } finally {
      await Fs.rm(root, { recursive: true })
    }
  })

  it.skipIf(process.platform !== "linux")(
    "fails instead of looping when mkdir reports ENOENT under an existing parent",
    async () => {
      assert.match(await refusal("/proc/shoal"), /ENOENT/)
      assert.match(await refusal("/proc/shoal/below"), /ENOENT/)
    }
  )
})
