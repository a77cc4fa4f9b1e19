import { expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Rescue from "../../../../src/runtime/executor/process/Rescue.ts"

it("keeps a database with its journal, ten times for each function, and nothing old", async () => {
  using folder = Fs.mkdtempDisposableSync(Path.join(Fs.realpathSync(tmpdir()), "shoal-rescue-"))
  const [app, root] = [Path.join(folder.path, "app"), Path.join(folder.path, "unsaved")]
  for (const path of [`${app}/var`, `${root}/removed/2020-01-01T000000.000Z-a`]) Fs.mkdirSync(path, { recursive: true })
  for (const name of ["a.db", "a.db-wal", "code.js"]) Fs.writeFileSync(Path.join(app, "var", name), name)

  for (let count = 0; count < 12; count++) {
    await Rescue.save({ root, name: "shop", paths: ["var/a.db"], locate: (path) => Path.join(app, path) })
  }
  const copies = Fs.readdirSync(Path.join(root, "shop"))
  expect([Fs.readdirSync(root), copies.length]).toEqual([["shop"], 10])
  expect(Fs.readdirSync(Path.join(root, "shop", copies[0] ?? "", "var"))).toEqual(["a.db", "a.db-wal"])
})
