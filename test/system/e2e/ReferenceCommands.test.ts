/** Runs commands from the reference, each on one node. `ReferenceApps.test.ts` deploys its functions. */
import { afterEach, beforeEach, expect, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Project from "../../bundler/Project.ts"
import { blockOf } from "../../docs/CodeBlocks.ts"
import * as Installed from "../../tools/Installed.ts"
import { ended, LocalCluster } from "./LocalCluster.ts"

const hello = `export default () => new Response("Hello")`

let cluster: LocalCluster
beforeEach(async () => void (cluster = await LocalCluster.empty()))
afterEach(() => cluster.stop())

const project = (): string => Path.join(cluster.folder, "project")

const start = async (files: Record<string, string>): Promise<void> => {
  Project.write(project(), files)
  await cluster.add("n1")
  await cluster.settled(1)
}

/** Runs commands in the project, with the test's node in place of the default address. */
const sh = async (commands: string): Promise<string> => {
  const server = cluster.nodes[0]?.http ?? ""
  const script = `shoal() { "$NODE" "$CLI" "$@"; }\n${commands.replaceAll("http://127.0.0.1:8080", server)}`
  const env = { PATH: process.env["PATH"], NODE: process.execPath, CLI: Installed.get().bin, SHOAL_SERVER: server }
  return (await promisify(execFile)("sh", ["-ec", script], { cwd: project(), env })).stdout
}

const flagsOf = (commands: string): ReadonlyArray<string> => /^shoal up (.*)/m.exec(commands)?.[1]?.split(" ") ?? []

it("lists a function's jobs, and then leaves", async () => {
  await start({ "hello.js": hello })
  await sh("shoal deploy hello.js; shoal invoke hello --async")
  expect(await sh(blockOf("docs/reference/jobs.md", "shoal doctor"))).toContain("hello")
  expect(await sh(blockOf("docs/reference/scaling.md", "shoal leave"))).toContain("n1")
  await ended(cluster.node("n1"))
})

it("starts a node with a key, a release source and an upgrade driver", async () => {
  Project.write(project(), { "releases/.keep": "" })
  const security = blockOf("docs/operations/security.md", "key generate")
  await sh(security.slice(0, security.indexOf("shoal up")))
  const args = [
    security.replaceAll("cluster.key", Path.join(project(), "cluster.key")),
    blockOf("docs/reference/upgrades.md", "shoal up --releases /srv/releases\n").replace("/srv", project()),
    blockOf("docs/reference/upgrades.md", "shoal up --infrastructure")
  ].flatMap(flagsOf)
  const node = await cluster.add("n1", { args })
  await expect.poll(async () => (await node.call("/readyz")).status).toBe(200)
  expect((await fetch(`${node.http}/system/status`)).status).toBe(403)
  expect(await sh("shoal status --key-file cluster.key")).toContain("n1")
})
