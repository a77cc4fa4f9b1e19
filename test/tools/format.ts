/** Checks or fixes formatting: `node test/tools/format.ts [--write] [paths]`.
 *
 * Uses dprint's WebAssembly formatter with Effect's settings, because the `dprint` CLI needs an install script. */
import { createFromBuffer } from "@dprint/formatter"
import { getPath } from "@dprint/typescript"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"

const root = Path.resolve(import.meta.dirname, "../..")
const write = process.argv.includes("--write")
const given = process.argv.slice(2).filter((argument) => !argument.startsWith("--"))
const roots = given.length > 0
  ? given.map((path) => Path.resolve(path))
  : ["src", "test", "examples"].map((path) => Path.join(root, path))

const sources = (path: string): ReadonlyArray<string> => {
  if (!Fs.existsSync(path)) return []
  if (Fs.statSync(path).isFile()) return [path]
  return Fs.readdirSync(path, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts"))
    .map((name) => Path.join(path, name))
}

const formatter = createFromBuffer(Fs.readFileSync(getPath()))
formatter.setConfig(
  { indentWidth: 2, lineWidth: 120, newLineKind: "lf", useTabs: false },
  {
    semicolons: "asi",
    quoteStyle: "alwaysDouble",
    trailingCommas: "never",
    operatorPosition: "maintain",
    "arrowFunction.useParentheses": "force"
  }
)
const [problem] = formatter.getConfigDiagnostics()
if (problem !== undefined) throw new Error(`${problem.propertyName}: ${problem.message}`)

const wrong: Array<string> = []
/** Programs written for earlier releases, which must not be edited. */
const kept = Path.join(root, "test", "compat") + Path.sep
const files = roots.flatMap(sources).filter((file) => !file.startsWith(kept)).sort()
for (const file of files) {
  const name = Path.relative(root, file)
  const text = Fs.readFileSync(file, "utf8")
  try {
    const formatted = formatter.formatText({ filePath: file, fileText: text })
    if (formatted === text) continue
    wrong.push(name)
    if (write) Fs.writeFileSync(file, formatted)
  } catch (cause) {
    wrong.push(`${name}: ${String(cause)}`)
    process.exitCode = 1
  }
}

for (const name of wrong) console.log(write ? `rewrote ${name}` : `not formatted: ${name}`)
if (wrong.length > 0 && !write) {
  console.log("Run `npm run format`.")
  process.exitCode = 1
}
