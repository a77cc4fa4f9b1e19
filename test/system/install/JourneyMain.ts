/** Runs the installed package on one release of Node.js: `node test/system/install/JourneyMain.ts VERSION`.
 *
 * It installs what it needs from npm, and then runs itself again on that release without root's privileges, so that
 * every CLI and node inherits both. The last line of output is `N passed, N failed`. */
import * as Assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Directory from "../../../src/os/Directory.ts"
import * as Installed from "../../tools/Installed.ts"
import * as Privileges from "../../tools/Privileges.ts"
import * as ExpressApp from "./ExpressApp.ts"
import * as Journey from "./Journey.ts"
import { versions } from "./NodeVersions.ts"
import { Project } from "./Project.ts"
import { finish } from "./Steps.ts"

/** Returns the path of the binary. The cache never holds a partial one. */
const installNode = async (version: string): Promise<string> => {
  const name = `node-${process.platform}-${process.arch}`
  const cache = Path.join(Installed.root, "node_modules/.cache", `${name}-${version}`)
  const binary = Path.join(cache, "bin/node")
  if (Fs.existsSync(binary)) return binary

  Fs.mkdirSync(Path.dirname(binary), { recursive: true })
  const staging = Fs.mkdtempSync(Path.join(cache, "staging-"))
  try {
    const flags = ["--prefix", staging, "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"]
    await new Project(staging).run("npm", ["install", ...flags, `${name}@${version}`])
    Fs.renameSync(Path.join(staging, "node_modules", name, "bin/node"), binary)
    return binary
  } finally {
    Fs.rmSync(staging, { recursive: true })
  }
}

const launch = async (version: string): Promise<void> => {
  const node = await installNode(version)
  const folder = Fs.mkdtempSync(Path.join(Fs.realpathSync(Os.tmpdir()), "shoal-journey-"))
  try {
    Installed.addTo(Path.join(folder, "project"))
    await ExpressApp.install(Path.join(folder, "express"))

    const [command, ...args] = Privileges.drop([node, "--no-warnings", import.meta.filename, version, folder])
    const env = { ...process.env, PATH: [Path.dirname(node), process.env["PATH"]].join(Path.delimiter) }
    process.exitCode = spawnSync(command, args, { env, stdio: "inherit" }).status ?? 1
  } finally {
    await Directory.remove(folder)
  }
}

const [version = "", prepared] = process.argv.slice(2)
Assert.match(version, /^\d+\.\d+\.\d+$/, `name a release of Node.js, such as ${versions.join(", ")}`)

if (prepared === undefined) await launch(version)
else {
  Assert.equal(process.versions.node, version)
  await Journey.run(prepared)
  finish()
}
