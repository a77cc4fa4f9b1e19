/** Runs an Express 5 app from a hidden data directory. Express refuses to send a file if any segment of its path starts
 * with a dot. */
import * as Assert from "node:assert/strict"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { waitUntil } from "../../tools/Waiting.ts"
import { Project, type Running } from "./Project.ts"

export const modes = ["default settings", "isolated", "shoal dev"] as const

export const install = async (folder: string): Promise<Project> => {
  Fs.cpSync(Path.join(import.meta.dirname, "express"), folder, { recursive: true })
  const project = new Project(folder)
  await project.run("npm", ["ci", "--prefer-offline", "--no-audit", "--no-fund"])
  return project
}

export const text = async (url: string): Promise<string> => {
  const response = await fetch(url)
  return `${response.status} ${await response.text()}`.trim()
}

export const addressOf = async (node: Running): Promise<string> => {
  const find = () => /(?:is ready: |"event":"ready").*?(http:\/\/[\d.:]+)/.exec(node.output)?.[1]
  await waitUntil("the node", () => find() !== undefined || node.process.exitCode !== null)
  return find() ?? Assert.fail(node.output)
}

export const check = async (app: Project, bin: string, mode: typeof modes[number]): Promise<void> => {
  const HOME = Fs.mkdtempSync(Path.join(app.folder, "../home-"))
  const env = { HOME, ...mode === "isolated" && { SHOAL_KEY: Buffer.alloc(32, 7).toString("base64") } }
  const up = ["up", "--name", "a", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]
  const args = {
    "default settings": up,
    "isolated": [...up, "--isolation", "required"],
    "shoal dev": ["dev", "--nodes", "1", "--port", "0", "--json", "--data-dir", `${HOME}/.dev`, ".", "handler"]
  }
  const node = app.start(process.execPath, [bin, ...args[mode]], env)
  try {
    const server = await addressOf(node)
    const shoal = (command: string, ...args: Array<string>) =>
      app.run(process.execPath, [bin, command, "--server", server, ...args], env)
    if (mode !== "shoal dev") await shoal("deploy", ".", "handler")
    Assert.equal(await text(`${server}/function/site/`), "200 <h1>Home</h1>")
    Assert.equal(await text(`${server}/function/site/download`), "200 <h1>Home</h1>")
    Assert.equal(await text(`${server}/function/handler/`), "200 <h1>Handler</h1>")
    const { path, pid } = await (await fetch(`${server}/function/site/where`)).json() as { path: string; pid: number }
    Assert.doesNotMatch(path, /\/\./)
    // A sandbox has its own process IDs.
    Assert.equal(pid === 2, mode === "isolated")
    Assert.match(await shoal("run", "site", "--", "node", "fetch-own.js", "command"), /command got 200/)
    const log = await waitUntil("the background process", async () => {
      const lines = await shoal("logs", "site")
      return lines.includes("background got") && lines
    })
    Assert.match(log, /release got 200/)
    Assert.match(log, /background got 200/)
  } finally {
    await node.stop()
  }
  Assert.deepEqual(Fs.readdirSync(HOME).filter((name) => !name.startsWith(".")), [], "the node left files behind")
}
