/** A temporary copy of a version's files. Node.js caches modules by path, so each copy has its own. */
import * as Fs from "node:fs"
import * as Module from "node:module"
import * as Os from "node:os"
import * as Path from "node:path"
import type { Files } from "../../../platform/declaration/BuildReport.ts"

/** Test runners rewrite the `import` calls in the modules that they load, but not in this file. */
const importer = "import.cjs"

export class Workspace {
  readonly #parent = Fs.realpathSync(Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-test-")))
  readonly root: string = Path.join(this.#parent, "app")

  add(files: Files["files"]): void {
    for (const directory of new Set(files.map(({ path }) => Path.dirname(path)))) {
      Fs.mkdirSync(Path.join(this.root, directory), { recursive: true })
    }
    for (const file of files) {
      const path = Path.join(this.root, file.path)
      if ("source" in file) Fs.copyFileSync(file.source, path, Fs.constants.COPYFILE_FICLONE)
      else Fs.writeFileSync(path, file.bytes, { mode: file.executable ? 0o755 : 0o644 })
    }
  }

  import(url: string): Promise<unknown> {
    const path = Path.join(this.#parent, importer)
    Fs.writeFileSync(path, "module.exports = (url) => import(url)")
    // An unrelated package.json further up must not determine the type of the modules.
    Fs.writeFileSync(Path.join(this.#parent, "package.json"), "{}")
    return Module.createRequire(path)(path)(url)
  }

  remove(): void {
    Fs.rmSync(this.#parent, { recursive: true, force: true, maxRetries: 3 })
  }
}
