/** Follows each guide as it is printed, with the installed package, in a network of its own. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { read, root } from "../../../src/build/docs/Repository.ts"
import * as Installed from "../../tools/Installed.ts"
import * as Guides from "../guides/Guides.ts"
import * as Script from "../guides/Script.ts"
import { patience } from "../install/EmbeddingPage.ts"
import { Project } from "../install/Project.ts"

const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-guides-"))
/** Has Shoal, and contains the directory of each guide. */
const parent = new Project(Path.join(folder, "guides"))
const install = ["install", "--prefer-offline", "--no-audit", "--no-fund"]

let cache = ""

beforeAll(async () => {
  const { tarball } = Installed.get()
  await parent.install(tarball, Path.join(root, "test/system/install/newest"))
  cache = (await parent.run("npm", ["config", "get", "cache"])).trim()

  // A guide has no route to a registry, so this puts its packages in npm's cache.
  const notes = new Project(Path.join(folder, "cached"))
  Fs.mkdirSync(notes.folder)
  Fs.writeFileSync(Path.join(notes.folder, "package.json"), read("examples/notes/package.json"))
  await notes.run("npm", [...install, tarball, "ws"])
  await parent.run("npm", ["cache", "add", "hono", "typescript", "@types/node"])
})
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

const follow = (name: string, script: string): Promise<string> => {
  const { prefix, tarball } = Installed.get()
  const project = new Project(Path.join(parent.folder, name.replace("/", "-")))
  const home = Fs.mkdtempSync(Path.join(folder, "home-"))
  Fs.mkdirSync(project.folder)
  Fs.writeFileSync(Path.join(project.folder, "package.json"), `{ "type": "module" }`)

  // A guide may change npm's settings.
  const [own, npmrc] = [Path.join(Os.homedir(), ".npmrc"), Path.join(home, ".npmrc")]
  if (Fs.existsSync(own)) Fs.copyFileSync(own, npmrc)

  const alone = ["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]
  const file = Path.join(home, "guide.sh")
  Fs.writeFileSync(file, [read("test/system/guides/prelude.sh"), patience, script].join("\n"))
  return project.run("unshare", [...alone, "bash", file], {
    HOME: home,
    PATH: [`${prefix}/bin`, Path.dirname(process.execPath), process.env["PATH"]].join(Path.delimiter),
    TARBALL: tarball,
    NO_COLOR: "1",
    no_proxy: "*",
    npm_config_audit: "false",
    npm_config_cache: cache,
    npm_config_offline: "true",
    npm_config_prefix: prefix,
    npm_config_userconfig: npmrc
  })
}

const withCommands = Guides.names.filter((name) => Guides.blocksToRun(name).some(({ language }) => language === "sh"))

it.each(withCommands)("follows %s", async (name) => {
  const output = await follow(name, `${Script.make(Guides.blocksToRun(name), Guides.setupOf(name))}\necho the end`)
  expect(output).toContain("the end\n")
})

it.each([
  ["a command fails", "false", /\$ false/],
  ["the output differs", "echo Visit 2    # => Visit 1", /shows "Visit 1", but the output was:\nVisit 2/]
])("fails if %s", async (title, code, expected) => {
  const block = { page: title, section: undefined, source: undefined, language: "sh", code }
  await expect(follow(title, Script.make([block], { before: "" }))).rejects.toThrow(expected)
})
