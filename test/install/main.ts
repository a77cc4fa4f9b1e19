/** Installs and tests the package in projects outside this checkout: `node test/install/main.ts [DIRECTORY TO
 * KEEP]`.
 *
 * `oldest` installs the tarball on the oldest supported Node.js, and `newest` installs from the Git URL. Each pins
 * its own Effect version. Both compile, bundle and run the README examples, and their nodes form one cluster. The
 * last line of output is `N passed, N failed`. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import manifest from "../../package.json" with { type: "json" }
import * as Built from "../platforms/Built.ts"
import * as Summary from "../tools/Summary.ts"
import * as EmbeddingPage from "./EmbeddingPage.ts"
import * as Frames from "./Frames.ts"
import * as InstalledCluster from "./InstalledCluster.ts"
import { Project } from "./Project.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const page = Path.join(root, "docs/package.md")
const [, , kept] = process.argv
const folder = kept === undefined
  ? Fs.mkdtempSync(Path.join(Fs.realpathSync(Os.tmpdir()), "shoal-install-"))
  : Path.resolve(kept)
if (kept === undefined) process.once("exit", () => Fs.rmSync(folder, { recursive: true, force: true }))
else Fs.mkdirSync(folder)

const counts = { passed: 0, failed: 0, skipped: 0 }

/** Runs one test and returns undefined if it fails. */
const test = async <A>(name: string, run: () => Promise<A>): Promise<A | undefined> => {
  const began = performance.now()
  try {
    const result = await run()
    counts.passed++
    console.log(`passed: ${name} (${((performance.now() - began) / 1000).toFixed(1)} s)`)
    return result
  } catch (error) {
    counts.failed++
    console.log(`FAILED: ${name}\n${error instanceof Error ? error.stack : String(error)}`)
    return undefined
  }
}

const mostBytes = 2 * 1024 * 1024

const pack = async (): Promise<string> => {
  const checkout = new Project(root)
  await Built.build()
  const packed = await checkout.run("npm", ["pack", "./dist", "--pack-destination", folder])
  const file = Path.join(folder, packed.trim().split("\n").at(-1) ?? "")
  const { size } = Fs.statSync(file)
  if (size > mostBytes) throw new Error(`the package is ${size} bytes, but the limit is ${mostBytes}`)
  return file
}

const expectVersion = (printed: string): void => {
  if (printed.trim() !== `shoal ${manifest.version}`) throw new Error(`--version prints ${printed}`)
}

const install = async (name: string, source: string): Promise<Project> => {
  const project = new Project(Path.join(folder, name))
  await project.install(source, Path.join(import.meta.dirname, name))
  expectVersion(await project.run("npx", ["shoal", "--version"]))
  Fs.accessSync(Path.join(project.folder, "node_modules/shoal/docs/function.schema.json"))
  project.writePrograms(page)
  return project
}

const compile = async (project: Project): Promise<void> => {
  Fs.copyFileSync(Path.join(root, "test/compat/api.ts"), Path.join(project.folder, "api.ts"))
  await project.compile(Path.join(root, "node_modules/typescript/bin/tsc"))
}

const installGlobally = async (packed: string): Promise<void> => {
  const place = new Project(folder)
  await place.run("npm", ["install", "--global", "--prefix", "global", "--prefer-offline", "--no-audit", packed])
  expectVersion(await place.run("global/bin/shoal", ["--version"]))
}

const mostPackages = 25

/** Counts everything that a new project gets, including Shoal and its peer dependencies. */
const countPackages = async (packed: string): Promise<void> => {
  const project = new Project(Path.join(folder, "fresh"))
  Fs.mkdirSync(project.folder)
  Fs.writeFileSync(Path.join(project.folder, "package.json"), "{}")
  await project.run("npm", ["install", "--prefer-offline", "--no-audit", "--no-fund", packed])
  const installed = Fs.readFileSync(Path.join(project.folder, "node_modules/.package-lock.json"), "utf8")
  const names = Object.keys(JSON.parse(installed).packages)
  if (names.length > mostPackages) {
    throw new Error(`${names.length} packages are installed, but the limit is ${mostPackages}: ${names.join(", ")}`)
  }
}

/** Runs the library tutorial in an empty project. */
const followPage = async (packed: string): Promise<void> => {
  const project = new Project(Path.join(folder, "embedding"))
  await project.install(packed, Path.join(import.meta.dirname, "embedding"))
  await EmbeddingPage.follow(EmbeddingPage.read(Path.join(root, "docs/library/tutorial.md")), {
    folder: project.folder,
    path: [Path.join(project.folder, "node_modules/.bin"), Path.dirname(process.execPath)],
    install: async (command) => {
      await project.run("sh", ["-c", command])
    }
  })
}

const prepareOldest = async () => {
  const packed = await test("the package builds within its size limit", pack)
  if (packed === undefined) return undefined
  await test("the library tutorial produces the documented output in an empty project", () => followPage(packed))
  const project = await test("it installs with the oldest supported Effect and Node.js", () =>
    install("oldest", packed))
  await test(`a fresh install has at most ${mostPackages} packages`, () => countPackages(packed))
  await test("it installs globally", () => installGlobally(packed))
  if (project !== undefined) await test("programs compile with the oldest Effect", () => compile(project))
  return project
}

const prepareNewest = async () => {
  const project = await test("the Git URL installs with the newest Effect", () =>
    install("newest", `git+file://${root}`))
  if (project !== undefined) await test("programs compile with the newest Effect", () => compile(project))
  return project
}

const [oldest, newest] = await Promise.all([prepareOldest(), prepareNewest()])
if (oldest !== undefined && newest !== undefined) {
  await test("nodes on different Effect versions share a binary format or use JSON", () =>
    Frames.compare(oldest, newest))
  await InstalledCluster.use({ oldest, newest, test })
}
console.log(Summary.render(counts))
process.exitCode = counts.failed === 0 ? 0 : 1
