/** Tests the installed package: `node test/system/install/main.ts [--gate|--extended] [DIRECTORY TO KEEP]`.
 *
 * `--gate` leaves out the guides, and runs the Express app only with isolation.
 *
 * `--extended` runs the slow matrix instead. `oldest` installs the tarball on the oldest supported Node.js, and `newest`
 * installs from the Git URL. Each pins its own Effect version. Both compile, bundle and run the README examples, and
 * their nodes form one cluster. The last line of output is `N passed, N failed`. */
import * as Assert from "node:assert/strict"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { parseArgs } from "node:util"
import manifest from "../../../package.json" with { type: "json" }
import * as Installed from "../../tools/Installed.ts"
import * as Contents from "./Contents.ts"
import * as EmbeddingPage from "./EmbeddingPage.ts"
import * as ExpressApp from "./ExpressApp.ts"
import * as Frames from "./Frames.ts"
import * as InstalledCluster from "./InstalledCluster.ts"
import { versions } from "./NodeVersions.ts"
import { Project } from "./Project.ts"
import * as Sources from "./Sources.ts"
import { finish, test } from "./Steps.ts"
import * as Traces from "./Traces.ts"

const root = Path.resolve(import.meta.dirname, "../../..")
const page = Path.join(root, "docs/package.md")
const { positionals: [kept], values } = parseArgs({
  allowPositionals: true,
  options: { gate: { type: "boolean" }, extended: { type: "boolean" } }
})
const folder = kept === undefined
  ? Fs.mkdtempSync(Path.join(Fs.realpathSync(Os.tmpdir()), "shoal-install-"))
  : Path.resolve(kept)
if (kept === undefined) process.once("exit", () => Fs.rmSync(folder, { recursive: true, force: true }))
else Fs.mkdirSync(folder)

const mostBytes = 7 * 1024 * 1024

const checkSize = async (packed: string): Promise<void> => {
  const { size } = Fs.statSync(packed)
  if (size > mostBytes) throw new Error(`the package is ${size} bytes, but the limit is ${mostBytes}`)
}

const expectVersion = (printed: string): void => {
  if (printed.trim() !== `shoal ${manifest.version}`) throw new Error(`--version prints ${printed}`)
}

const install = async (name: string, source: string): Promise<Project> => {
  const project = new Project(Path.join(folder, name))
  await project.install(source, Path.join(import.meta.dirname, name))
  expectVersion(await project.run("npx", ["--no-install", "shoal", "--version"]))
  project.writePrograms(page)
  return project
}

const compile = async (project: Project): Promise<void> => {
  Fs.copyFileSync(Path.join(root, "test/sdk/Functions.types.ts"), Path.join(project.folder, "typed.ts"))
  await project.compile(Path.join(root, "node_modules/typescript/bin/tsc"))
}

/** Commits the checkout as it is to a new repository, and returns that repository's URL. */
const publishToGit = async (): Promise<string> => {
  const place = new Project(folder)
  await place.run("git", ["init", "--quiet", "repository"])
  const git = [
    "--git-dir",
    "repository/.git",
    "--work-tree",
    root,
    "-c",
    "user.name=a",
    "-c",
    "user.email=a@example.com"
  ]
  await place.run("git", [...git, "add", "--all"])
  await place.run("git", [...git, "commit", "--quiet", "--no-gpg-sign", "--message", "Snapshot"])
  return `git+file://${folder}/repository`
}

/** Runs the command of the installation guide, and returns the npm prefix. */
const installGlobally = async (url: string): Promise<string> => {
  const guide = Fs.readFileSync(Path.join(root, "docs/getting-started/installation.md"), "utf8")
  const command = /^npm install --global .*$/m.exec(guide)?.[0].replace("git+URL", url)
  const prefix = Path.join(folder, "global")
  await new Project(folder).run("sh", [
    "-c",
    `export npm_config_prefix='${prefix}' npm_config_prefer_offline=true; ${command}`
  ])
  return prefix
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

/** Follows a page about the library in an empty project. */
const followPage = async (packed: string, name: string): Promise<void> => {
  const project = new Project(Path.join(folder, `page-${Path.basename(name)}`))
  await project.install(packed, Path.join(import.meta.dirname, "embedding"))
  await EmbeddingPage.follow(EmbeddingPage.read(Path.join(root, `docs/${name}.md`)), {
    folder: project.folder,
    path: [Path.join(project.folder, "node_modules/.bin"), Path.dirname(process.execPath)],
    install: async (command) => {
      await project.run("sh", ["-c", command])
    }
  })
}

const { bin, folder: installed, tarball } = Installed.get()

const testPackage = async (): Promise<void> => {
  await test("the package is within its size limit", () => checkSize(tarball))
  await test("the command prints its version", async () =>
    expectVersion(await new Project(folder).run(bin, ["--version"])))
  const files = Contents.read(installed)
  await test("the installation holds exactly the files that it needs", async () => Contents.check(files))
  for (const [what, pattern] of Object.entries(Contents.controls)) {
    await test(`the check notices when ${what} is left out`, async () => Contents.checkWithout(files, pattern))
  }
  await test("stack traces name functions", () => Traces.check(installed, Path.join(folder, "traces")))
  await test("an uncaught error from each entry point leads to its source", () => Sources.checkErrors(folder))
  await test("every declaration leads to its source", async () => Sources.checkDeclarations(installed))
  await test(`a fresh install has at most ${mostPackages} packages`, () => countPackages(tarball))
  for (const name of values.gate === true ? [] : ["library/tutorial", "reference/without-effect"]) {
    await test(`${name}.md produces the documented output in an empty project`, () => followPage(tarball, name))
  }
  const app = await test("an Express 5 app installs", () => ExpressApp.install(Path.join(folder, "express")))
  if (app === undefined) return
  await test("it installs on the oldest Node.js that `engines` allows, where the first journey runs", async () => {
    const oldest = await install("oldest", tarball)
    Assert.equal(`${manifest.engines.node}.0`, `>=${versions[0]}`)
    Assert.equal((await oldest.run("node", ["--version"])).trim(), `v${versions[0]}`)
  })
  for (const mode of values.gate === true ? ["isolated"] as const : ExpressApp.modes) {
    await test(`Express 5 sends an app's own files: ${mode}`, () => ExpressApp.check(app, bin, mode))
  }
}

const testGitUrl = async (url: string): Promise<void> => {
  const prefix = await test("the Git URL installs globally, as documented", () => installGlobally(url))
  if (prefix === undefined) return
  await test("the Git URL gives the same package as `npm pack`", async () =>
    Assert.deepEqual(Contents.differences(installed, Path.join(prefix, "lib/node_modules/shoal")), []))
  await test("that installation isolates an Express 5 app", async () =>
    ExpressApp.check(
      await ExpressApp.install(Path.join(folder, "express")),
      Path.join(prefix, "bin/shoal"),
      "isolated"
    ))
}

const prepare = async (name: string, source: string): Promise<Project | undefined> => {
  const project = await test(`it installs with the ${name} Effect`, () => install(name, source))
  if (project !== undefined) await test(`programs compile with the ${name} Effect`, () => compile(project))
  return project
}

const testMatrix = async (): Promise<void> => {
  const url = await publishToGit()
  await testGitUrl(url)
  const [oldest, newest] = await Promise.all([prepare("oldest", tarball), prepare("newest", url)])
  if (oldest === undefined || newest === undefined) return
  await test("nodes on different Effect versions share a binary format or use JSON", () =>
    Frames.compare(oldest, newest))
  await InstalledCluster.use({ oldest, newest, test })
}

await (values.extended === true ? testMatrix() : testPackage())
finish()
