/** Uses each feature that depends on the release of Node.js once, on three isolated nodes. The steps run in order. */
import * as Assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import * as Path from "node:path"
import process from "node:process"
import { write } from "../../bundler/Project.ts"
import { blockOf } from "../../docs/CodeBlocks.ts"
import * as Installed from "../../tools/Installed.ts"
import { LocalCluster, waitUntil } from "../e2e/LocalCluster.ts"
import * as ExpressApp from "./ExpressApp.ts"
import * as MigratedApp from "./MigratedApp.ts"
import { Project } from "./Project.ts"
import { test } from "./Steps.ts"

/** Covers the statements that a counter does not use, and the values that `node:sqlite` has treated differently. */
const store = `const values = { empty: "", large: "x".repeat(100000), "nul\\0key": "a\\0b", gone: "1" }
export default async (request, { DATA }) => {
  if (request.url.endsWith("/fill")) {
    for (const [key, value] of Object.entries(values)) await DATA.put(key, value, { metadata: key })
    await DATA.delete("gone")
  }
  if (request.url.endsWith("/clear")) for (const key in values) await DATA.delete(key)
  const intact = []
  for (const { name, metadata } of (await DATA.list()).keys) {
    if (metadata === name && await DATA.get(name) === values[name]) intact.push(name)
  }
  return new Response(intact.join())
}`
const storedKeys = "empty,large,nul\0key"

const files = {
  "visits.js": blockOf("README.md", "// visits.js"),
  "reminders.ts": blockOf("docs/functions/effect.md", "Functions.run"),
  "visit-log.js": blockOf("docs/functions/volumes.md", "// visit-log.js"),
  "store.js": store,
  "job.js": `export default async (request) => {
    console.log("ran " + await request.text() + " on " + process.version)
    return new Response()
  }`
}

type Shoal = (...args: ReadonlyArray<string>) => Promise<string>

const useCluster = async (cluster: LocalCluster, shoal: Shoal): Promise<void> => {
  const expectEverywhere = async (path: string, expected: (count: number) => string): Promise<void> => {
    for (const [index, node] of cluster.nodes.entries()) {
      const { body, status } = await node.call(`/function/${path}`)
      const errors = node.stderr.split("\n").filter((line) => /error/i.test(line)).slice(-3).join("\n")
      Assert.equal(`${status} ${body}`, `200 ${expected(index + 1)}`, `${path}: ${status} ${body}\n${errors}`)
    }
  }

  await test("a group serves the README's counter", async () => {
    await shoal("deploy", "visits.js", "--kv=STATS", "--group=shop")
    await expectEverywhere("visits", (count) => `Visit ${count}\n`)
  })

  await test("the same group serves the manual's Effect function", async () => {
    await shoal("deploy", "reminders.ts", "--kv=DATA", "--group=shop")
    await expectEverywhere("reminders/ada", () => "[]")
    for (const node of cluster.nodes) Assert.doesNotMatch(node.stderr, /out of its group/)
  })

  await test("the store lists, deletes, and keeps unusual values", async () => {
    await shoal("deploy", "store.js", "--kv=DATA")
    await expectEverywhere("store/fill", () => storedKeys)
  })

  await test("a job runs", async () => {
    await shoal("deploy", "job.js")
    await shoal("invoke", "job", "--async", "--data=a job")
    const line = `ran a job on ${process.version}`
    await waitUntil("the job", () => cluster.nodes.some(({ stderr }) => stderr.includes(line)))
  })

  await test("a volume holds a SQLite database", async () => {
    await shoal("deploy", "visit-log.js", "--volume=data")
    await expectEverywhere("visit-log", String)
  })

  await test("a backup restores a function, its volume and deleted keys", async () => {
    const file = Path.join(cluster.folder, "backup.tar")
    await shoal("backup", file)
    await shoal("remove", "visit-log")
    await shoal("volume", "remove", "visit-log")
    await expectEverywhere("store/clear", () => "")

    await shoal("restore", file)
    await expectEverywhere("visit-log", (count) => String(3 + count))
    await expectEverywhere("store", () => storedKeys)
  })
}

/** `folder` has a `project` that depends on Shoal, and the installed `express` app. */
export const run = async (folder: string): Promise<void> => {
  const { bin } = Installed.get()
  await test("`init` translates a project, which deploys without isolation", () =>
    MigratedApp.check(Path.join(folder, "migrated"), bin))
  await test("an Express 5 app and a handler are isolated", () =>
    ExpressApp.check(new Project(Path.join(folder, "express")), bin, "isolated"))

  const project = new Project(Path.join(folder, "project"))
  write(project.folder, files)
  const env = { SHOAL_KEY: randomBytes(32).toString("base64"), HOME: Path.join(folder, "home") }
  const cluster = await test("three isolated nodes form a cluster", async () => {
    const token = await project.run(process.execPath, [bin, "key", "token"], env)
    const headers = { authorization: `Bearer ${token.trim()}` }
    return LocalCluster.start(3, { env, headers, args: ["--isolation=required", "--master-timeout=30s"] })
  })
  if (cluster === undefined) return

  try {
    const SHOAL_SERVER = cluster.node("n1").http
    await useCluster(cluster, (...args) => project.run(process.execPath, [bin, ...args], { ...env, SHOAL_SERVER }))
  } finally {
    await cluster.stop()
  }
}
