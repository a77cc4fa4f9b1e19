/** Follows docs/library/tutorial.md with the sources of this checkout. */
import { describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as EmbeddingPage from "../install/EmbeddingPage.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const modules = Path.join(root, "node_modules")

describe("The page on embedding", () => {
  it("prints what it shows", async () => {
    const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-page-"))
    try {
      Fs.mkdirSync(Path.join(folder, "node_modules"))
      Fs.writeFileSync(Path.join(folder, "package.json"), `{ "type": "module" }`)
      const link = (name: string, target: string) => Fs.symlinkSync(target, Path.join(folder, "node_modules", name))
      for (const name of ["effect", "@effect", "vitest"]) link(name, Path.join(modules, name))
      link("shoal", root)
      await EmbeddingPage.follow(EmbeddingPage.read(Path.join(root, "docs/library/tutorial.md")), {
        folder,
        path: [Path.join(modules, ".bin")],
        install: () => Promise.resolve() // it is linked
      })
    } finally {
      Fs.rmSync(folder, { recursive: true, force: true })
    }
  })
})
