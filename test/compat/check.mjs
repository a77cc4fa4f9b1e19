// What every check needs. test/tools/compat.sh starts a check in an empty directory, and ends what it leaves running.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"

export const [checkout, packed, patience, variant] = process.argv.slice(2)
/** A file in the directory of the running check's release. */
export const here = (name) => Path.join(Path.dirname(process.argv[1]), name)
export const recorded = (name) => here(`recorded/${name}`)

export const read = (file) => Fs.readFileSync(file, "utf8")
export const write = (file, content) => {
  Fs.mkdirSync(Path.dirname(file), { recursive: true })
  Fs.writeFileSync(file, content, { mode: 0o600 })
  return Path.resolve(file)
}
export const untar = (archive, folder, ...flags) => {
  Fs.mkdirSync(folder, { recursive: true })
  execFileSync("tar", ["-xzmf", archive, "-C", folder, "--no-same-owner", ...flags])
}

/** A cluster key that protects nothing. */
export const testKey = (n) => btoa(`TEST ONLY, not a secret: key ${n}`.padEnd(32, "."))
export const url = (n) => `http://127.0.0.1:808${n}`

process.on("uncaughtException", (error) => {
  for (const log of Fs.globSync("*.log")) console.error(`--- ${log}\n${read(log).split("\n").slice(-6).join("\n")}`)
  console.error(`---\n${error.stack.slice(0, 4000)}`, error.cause ?? "")
  process.exit(1)
})
setTimeout(() => assert.fail("the check does not end"), 300_000 * patience)

/** Unpacks a package into a project, and links the checkout's copies of the packages that it needs. */
export const install = (archive, project, ...more) => {
  const folder = Path.resolve(project, "node_modules/shoal")
  untar(archive, folder, "--strip-components=1")
  if (!Fs.existsSync(`${project}/package.json`)) write(`${project}/package.json`, `{ "type": "module" }`)
  const { bin, dependencies, peerDependencies, version } = JSON.parse(read(`${folder}/package.json`))
  for (const name of [...Object.keys({ ...dependencies, ...peerDependencies }), ...more]) {
    Fs.mkdirSync(Path.dirname(`${project}/node_modules/${name}`), { recursive: true })
    Fs.symlinkSync(`${checkout}/node_modules/${name}`, `${project}/node_modules/${name}`)
  }
  Fs.mkdirSync(`${project}/node_modules/.bin`)
  Fs.chmodSync(Path.join(folder, bin.shoal), 0o755)
  Fs.symlinkSync(Path.join(folder, bin.shoal), `${project}/node_modules/.bin/shoal`)
  return { bin: Path.resolve(project, "node_modules/.bin"), version }
}
