/** Reads `shoal init --template notes` from `examples/notes`, which is in the package. */
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"

/** Files that `npm install` adds if the example is run in place. */
const leftovers = ["node_modules", "package-lock.json", "*.tgz"]

/** `root` is the directory of Shoal's package. */
export const read = (root: string): { readonly files: Record<string, string>; readonly fields: object } => {
  const example = Path.join(root, "examples", "notes")
  const readText = (file: string): string => Fs.readFileSync(Path.join(example, file), "utf8")
  const { name: _, ...fields }: { readonly name: string } = JSON.parse(readText("function.json"))
  const sources = Fs.globSync("**/*.*", { cwd: example, exclude: [...leftovers, "function.json"] }).sort()

  const files = {
    ...Object.fromEntries(sources.map((file) => [file, readText(file)])),
    ".env.local": `BETTER_AUTH_SECRET=${randomBytes(32).toString("hex")}\n`,
    ".gitignore": "node_modules\n.env.local\n.shoal\n"
  }
  return { files, fields }
}
