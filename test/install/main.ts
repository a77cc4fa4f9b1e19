/** Installs the package as users do, into projects outside of this checkout, and uses it there: `node test/install/main.ts
 * [FOLDER TO KEEP THEM IN]`.
 *
 * Two projects, each with an Effect pinned by a lockfile of its own: `oldest` gets the built package and runs on the oldest
 * Node, `newest` gets the git URL. Both compile the programs of the package's README and bundle and run them, and their nodes
 * are one cluster. The last line is `N passed, N failed`. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import manifest from "../../package.json" with { type: "json" }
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

/** One test; undefined when it failed. */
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

const mostBytes = 1024 * 1024

const pack = async (): Promise<string> => {
  const checkout = new Project(root)
  await checkout.run("node", ["test/tools/build.ts"])
  const packed = await checkout.run("npm", ["pack", "./dist", "--pack-destination", folder])
  const file = Path.join(folder, packed.trim().split("\n").at(-1) ?? "")
  const { size } = Fs.statSync(file)
  if (size > mostBytes) throw new Error(`the package has ${size} bytes, ${mostBytes} is the most`)
  return file
}

const expectVersion = (printed: string): void => {
  if (printed.trim() !== `shoal ${manifest.version}`) throw new Error(`--version prints ${printed}`)
}

const install = async (name: string, source: string): Promise<Project> => {
  const project = new Project(Path.join(folder, name))
  await project.install(source, Path.join(import.meta.dirname, name))
  expectVersion(await project.run("npx", ["shoal", "--version"]))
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

/** An empty project, in which a reader follows the page on embedding. */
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
  const packed = await test("the package is built, and small", pack)
  if (packed === undefined) return undefined
  await test("the programs of docs/library/tutorial.md print what it shows, in an empty project", () =>
    followPage(packed))
  const project = await test("it installs beside the oldest Effect, on the oldest Node", () =>
    install("oldest", packed))
  await test("it installs globally", () => installGlobally(packed))
  if (project !== undefined) await test("programs compile beside the oldest Effect", () => compile(project))
  return project
}

const prepareNewest = async () => {
  const project = await test("the git URL installs beside the newest Effect", () =>
    install("newest", `git+file://${root}`))
  if (project !== undefined) await test("programs compile beside the newest Effect", () => compile(project))
  return project
}

const [oldest, newest] = await Promise.all([prepareOldest(), prepareNewest()])
if (oldest !== undefined && newest !== undefined) {
  await test("nodes with both Effects read each other's frames, or choose JSON", () => Frames.compare(oldest, newest))
  await InstalledCluster.use({ oldest, newest, test })
}
console.log(Summary.render(counts))
process.exitCode = counts.failed === 0 ? 0 : 1
