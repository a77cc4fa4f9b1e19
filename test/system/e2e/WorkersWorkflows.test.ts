/** Runs one Wrangler project of small workflows on Miniflare's engine and on a real cluster. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import * as Corpus from "../packages/Corpus.ts"
import { request } from "./LocalCluster.ts"
import * as Site from "./Site.ts"

const source = Path.join(import.meta.dirname, "workers-workflows")

/** Shoal's results where it differs on purpose. */
const differences = {
  // Miniflare hides the failure of a rollback.
  rollbackFails: { status: "errored", output: null, error: `cannot roll back b after "boom": stuck`, marks: [] },
  // Miniflare throws.
  pastSleep: { status: "complete", output: "returned", marks: [] },
  // Miniflare's instance keeps running.
  unserializable: {
    status: "errored",
    output: null,
    error: "cannot store the result of the step function: Symbol(no) could not be cloned.",
    marks: []
  }
}

let site: Site.Site

beforeAll(async () => {
  site = await Site.start(2)
})
afterAll(() => site?.cluster.stop())

/** Returns the URL of the Worker. */
const startMiniflare = async (): Promise<string> => {
  const cwd = Path.dirname(Corpus.install(source))
  Fs.cpSync(source, cwd, { recursive: true })
  const child = spawn(process.execPath, ["miniflare.js"], { cwd })
  const errors = text(child.stderr)
  const exited = once(child, "exit")
  onTestFinished(async () => {
    child.stdin.end()
    await exited
  })
  const failed = exited.then(async () => Promise.reject(new Error(await errors)))
  const [url] = await Promise.race([once(child.stdout, "data"), failed])
  return String(url).trim()
}

/** Runs all programs at once. A failed request is a result too, so that it does not hide the others. */
const runPrograms = async (url: string): Promise<Record<string, unknown>> => {
  const names: ReadonlyArray<string> = JSON.parse((await request(url)).body)
  const results = await Promise.all(names.map(async (name) => {
    const { body, status } = await request(`${url}?name=${name}`)
    return [name, status === 200 ? JSON.parse(body) : `${url} responded with ${status}: ${body}`]
  }))
  return Object.fromEntries(results)
}

it("matches Cloudflare's Workflows, apart from the listed differences", async () => {
  const project = site.write("programs", {})
  Fs.cpSync(Path.join(source, "project"), project, { recursive: true })
  await site.run("init", project)
  await site.run("deploy", project)

  const urls = [await startMiniflare(), `${site.cluster.node("n2").http}/function/programs`]
  const [theirs = {}, ours] = await Promise.all(urls.map(runPrograms))
  expect(Object.keys(theirs)).toHaveLength(22)
  expect(ours).toEqual({ ...theirs, ...differences })
  for (const [name, result] of Object.entries(differences)) expect(theirs[name], name).not.toEqual(result)
})

/** Deploys a function, and returns the bundle that the node has stored for it, without its source map. */
const deployBundle = async (name: string, settings: object, code: string): Promise<string> => {
  const folder = Path.join(site.cluster.node("n2").dataDir, "bundles")
  const stored = () => new Set(Fs.existsSync(folder) ? Fs.readdirSync(folder) : [])
  const before = stored()
  await site.deploy(name, { "function.json": JSON.stringify(settings), "index.js": code })
  await site.expectEverywhere(name, "/", name)

  const added = [...stored().difference(before)]
  expect(added).toHaveLength(1)
  return Fs.readFileSync(Path.join(folder, ...added), "utf8").replace(/^\/\/# sourceMappingURL=.*/m, "")
}

it("bundles a workflow without Effect, and only for a function that declares one", async () => {
  const flow = await deployBundle(
    "flow",
    { type: "cloudflare", workflows: { FLOW: { class: "Flow" } } },
    `import { WorkflowEntrypoint } from "shoal/workflows"
    export class Flow extends WorkflowEntrypoint { run(event, step) { return step.do("only", async () => 1) } }
    export default { fetch: () => new Response("flow") }`
  )
  const bare = await deployBundle(
    "bare",
    { type: "cloudflare" },
    `export default { fetch: () => new Response("bare") }`
  )

  for (const mark of ["instance.already_exists", "NonRetryableError", "deadLetterQueue"]) {
    expect([flow.includes(mark), bare.includes(mark)], mark).toEqual([true, false])
  }
  expect(Buffer.byteLength(flow)).toBeLessThanOrEqual(150_000)
  expect(flow.match(/~effect\/\w+|["']effect(?:\/\w+)*["']/g)).toBeNull()
})
