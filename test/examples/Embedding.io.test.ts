/** Follows docs/library/tutorial.md with the packed package and the checkout's version of Effect. */
import { describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as EmbeddingPage from "../system/install/EmbeddingPage.ts"
import * as Installed from "../tools/Installed.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const modules = Path.join(root, "node_modules")

describe("The page on embedding", () => {
  it("prints what it shows", async () => {
    const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-page-"))
    try {
      Installed.addTo(folder)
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
