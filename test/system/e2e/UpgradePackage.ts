/** Creates test releases as patched copies of the packed package. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Installed from "../../tools/Installed.ts"

const run = promisify(execFile)

/** Replacements to apply to the built files. Each pattern must match. */
export type Changes = ReadonlyArray<readonly [RegExp, string]>

/** Matches the worker thread code that serializes the head of a text response. */
const answer = /JSON\.stringify\(\{status:(\w+),headers:(\w+)\}\)/g

/** Makes text responses identify their release. */
export const named = (name: string): Changes => [
  [answer, `JSON.stringify({status:$1,headers:[...$2,["x-release","${name}"]]})`]
]
/** Makes 20% of calls fail. Serialized heads are cached, so this changes the function that looks them up. */
export const failing: Changes = [[
  /\bheadOf=(\w+)=>\{(?=let\{headers:\w+,status:\w+\}=\1;)/g,
  "$&if((globalThis.calls=(globalThis.calls??0)+1)%5===0)return JSON.stringify({status:500,headers:[]});"
]]
export const broken: Changes = [[/^const fail = /m, "throw new Error(\"this release is broken\")\nconst fail = "]]
/** Crashes at startup once `file` exists. */
export const brokenBy = (file: string): Changes => [[
  /process\.argv\.slice\(2\)/,
  `(process.getBuiltinModule("fs").existsSync(${JSON.stringify(file)})?process.exit(1):$&)`
]]

const versionIn = (folder: string): string =>
  (JSON.parse(Fs.readFileSync(Path.join(folder, "package.json"), "utf8")) as { readonly version: string }).version

const change = (folder: string, changes: Changes): void => {
  const missing = new Set(changes)
  for (const name of Fs.readdirSync(folder, { recursive: true, encoding: "utf8" })) {
    if (!/\.js(on)?$/.test(name)) continue
    const file = Path.join(folder, name)
    const before = Fs.readFileSync(file, "utf8")
    let text = before
    for (const one of changes) {
      const next = text.replace(one[0], one[1])
      if (next !== text) missing.delete(one)
      text = next
    }
    if (text !== before) Fs.writeFileSync(file, text)
  }
  for (const [pattern] of missing) throw new Error(`no built file has ${pattern}`)
}

/** Unpacks the package, as an upgrade does, and returns its entry point. */
export const install = async (folder: string, version: string, changes: Changes = []): Promise<string> => {
  const target = Installed.unpack(Path.join(folder, "package"))
  const own = versionIn(target)
  // Feature levels keep the release that introduced them, or every upgrade would close the feature gate.
  const renamed: Changes = own === version
    ? []
    : [[new RegExp(`(?<!since: ?)(["\`])${own.replaceAll(".", "\\.")}\\1`, "g"), `$1${version}$1`]]
  change(target, [...renamed, ...changes])
  return Path.join(target, Installed.binInPackage)
}

/** Writes an npm-style tarball to `source`. */
export const pack = async (source: string, version: string, changes: Changes = []): Promise<void> => {
  const folder = Fs.mkdtempSync(Path.join(source, ".packing-"))
  await install(folder, version, changes)
  await run("tar", ["-czf", Path.join(folder, "made.tgz"), "-C", folder, "package"])
  Fs.renameSync(Path.join(folder, "made.tgz"), Path.join(source, `shoal-${version}.tgz`))
  Fs.rmSync(folder, { recursive: true })
}
