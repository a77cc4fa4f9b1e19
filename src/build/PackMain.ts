/** Prepares a checkout for packing: `node src/build/PackMain.ts`. `--undo` restores it.
 *
 * Builds `dist` and swaps in the published manifest and README. npm runs this around `npm pack` and when installing
 * from a git URL. Both manifests must agree on the fields that npm reads beforehand: name, version, dependencies
 * and `bin`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Published from "./Published.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const kept = Path.join(root, "dist", Published.saved)
const replaced = ["package.json", "README.md"]

const copy = (from: string, to: string): void => {
  for (const name of replaced) Fs.copyFileSync(Path.join(from, name), Path.join(to, name))
}

if (process.argv.includes("--undo")) {
  copy(kept, root)
  Fs.rmSync(kept, { recursive: true })
} else if (Fs.existsSync(kept)) {
  console.error("An earlier `npm pack` was cut off: run `node src/build/PackMain.ts --undo` first.")
  process.exitCode = 1
} else {
  await import("./BuildMain.ts")
  Fs.mkdirSync(kept)
  copy(root, kept)
  Fs.writeFileSync(Path.join(root, "README.md"), Published.readmeText(root))
  Fs.writeFileSync(Path.join(root, "package.json"), Published.manifestText(root, "dist"))
}
