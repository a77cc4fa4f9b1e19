/** The package as users get it: packed with `npm pack`, and installed globally outside the checkout.
 *
 * It is installed on first use, and reused until a packed source file changes. `SHOAL_TEST_INSTALLATION` names the
 * directory for the jobs of a CI run. */
import { execFileSync } from "node:child_process"
import { createHash } from "node:crypto"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"

export const root = Path.resolve(import.meta.dirname, "../..")
export const variable = "SHOAL_TEST_INSTALLATION"

/** The path of the `shoal` command in the package. */
export const binInPackage = "src/cli/shoal.js"

export interface Installation {
  /** The npm prefix, which also holds the tarball. */
  readonly prefix: string
  readonly tarball: string
  /** The installed package, with its dependencies in `node_modules`. */
  readonly folder: string
  /** The file that the `shoal` command links to. */
  readonly bin: string
}

const at = (prefix: string): Installation => {
  const folder = Path.join(prefix, "lib/node_modules/shoal")
  return { prefix, folder, tarball: Path.join(prefix, "shoal.tgz"), bin: Fs.realpathSync(`${prefix}/bin/shoal`) }
}

const run = (cwd: string, command: string, ...args: ReadonlyArray<string>): string =>
  execFileSync(command, args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"], maxBuffer: 64 << 20 })

/** The checkout's files that can affect the package, including uncommitted ones. */
const sources = (): ReadonlyArray<string> =>
  run(root, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", ":!test")
    .split("\0").filter((file) => file !== "" && Fs.existsSync(Path.join(root, file)))

const packAndInstall = (prefix: string, cwd: string, argument: string): Installation => {
  const packed = run(cwd, "npm", "pack", "--no-update-notifier", argument).trim().split("\n").at(-1) ?? ""
  Fs.renameSync(Path.join(cwd, packed), Path.join(prefix, "shoal.tgz"))
  run(prefix, "npm", "install", "--global", "--prefix", prefix, "--prefer-offline", "--no-audit", "./shoal.tgz")
  // Some tests run the package as another user.
  Fs.chmodSync(prefix, 0o755)
  return at(prefix)
}

/** Packs a copy of the checkout, because `npm pack` replaces the manifest while it runs. This also leaves no `dist`
 * for a test to use by mistake. `changes` has new texts for files in the copy. */
export const install = (prefix: string, changes: ReadonlyMap<string, string> = new Map()): Installation => {
  const copy = Path.join(prefix, "copy")
  for (const file of sources()) Fs.cpSync(Path.join(root, file), Path.join(copy, file))
  for (const [file, text] of changes) Fs.writeFileSync(Path.join(copy, file), text)
  Fs.symlinkSync(Path.join(root, "node_modules"), Path.join(copy, "node_modules"))
  const installation = packAndInstall(prefix, copy, "--offline")
  const lost = Fs.readdirSync(Path.join(copy, "dist"), { recursive: true, encoding: "utf8" })
    .filter((file) => Fs.statSync(Path.join(copy, "dist", file)).isFile())
    .filter((file) => !Fs.existsSync(Path.join(installation.folder, "dist", file)))
  if (lost.length > 0) throw new Error(`the package lacks files that the build emitted: ${lost.join(", ")}`)
  Fs.rmSync(copy, { recursive: true })
  return installation
}

/** Installs the checkout's last commit, as the manual describes. */
export const installFromGit = (prefix: string): Installation => packAndInstall(prefix, prefix, `git+file://${root}`)

/** Where this checkout's installation is kept. A test run's own temporary directory would not outlive it. */
export const cachedPrefix = (): string => {
  const temporary = Fs.realpathSync(Fs.existsSync("/tmp") ? "/tmp" : Os.tmpdir())
  return Path.join(temporary, `shoal-installed-${createHash("sha256").update(root).digest("hex").slice(0, 8)}`)
}

const installIfChanged = (): Installation => {
  const hash = createHash("sha256")
  for (const file of sources()) hash.update(file).update(Fs.readFileSync(Path.join(root, file)))
  const digest = hash.digest("hex")
  const prefix = cachedPrefix()
  const stamp = Path.join(prefix, "sources.sha256")
  if (Fs.existsSync(stamp) && Fs.readFileSync(stamp, "utf8") === digest) return at(prefix)
  Fs.rmSync(prefix, { recursive: true, force: true })
  Fs.mkdirSync(prefix)
  const installation = install(prefix)
  Fs.writeFileSync(stamp, digest)
  return installation
}

/** Whether this run has an installation, which every test must then use. */
export const isShared = (): boolean => variable in process.env

/** Only a plain vitest run, such as `npm test`, may start the CLI or a node from source. */
export const isRequired = (): boolean => isShared() || !("VITEST" in process.env)

/** Returns the run's installation. Child processes inherit it. */
export const get = (): Installation => {
  const prefix = process.env[variable] ??= installIfChanged().prefix
  return at(prefix)
}

/** Unpacks the tarball without its dependencies, as an upgrade or a container image does. */
export const unpack = (folder: string): string => {
  Fs.mkdirSync(folder, { recursive: true })
  run(folder, "tar", "-xzf", get().tarball, "--strip-components=1")
  return folder
}

/** Makes `folder` a project that depends on the package, with the checkout's versions of all other packages. */
export const addTo = (folder: string): string => {
  const modules = Path.join(folder, "node_modules")
  const unpacked = unpack(Path.join(modules, "shoal"))
  for (const name of Fs.readdirSync(Path.join(root, "node_modules"))) {
    if (name !== ".cache") Fs.symlinkSync(Path.join(root, "node_modules", name), Path.join(modules, name))
  }
  Fs.writeFileSync(Path.join(folder, "package.json"), `{ "type": "module" }`)
  return unpacked
}
