/** Measures a project's deploys against deploying each function separately, and what removed previews leave on a node. */
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import { write } from "../../bundler/Project.ts"
import { shoal } from "../../system/e2e/LocalCluster.ts"
import * as Corpus from "../../system/packages/Corpus.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"
import * as Fleet from "./Fleet.ts"

export const defaults = { functions: 200, rounds: 1, previews: 1000, settle: 20, beside: 1, isolation: "required" }
type Options = typeof defaults
type Way = "project" | "separately"

const callIntervalMs = 50

const handler = (name: string, edit: number): string => `import { Hono } from "hono"
import { shared } from "../../shared.ts"
export default new Hono().get("/", (c) => c.text("${name} ${edit} " + shared))`

const withCluster = async <A>(
  first: number,
  { isolation }: Options,
  run: () => Promise<A>
): Promise<A> => {
  const nodes = [first, first + 1, first + 2]
  for (const node of nodes) await Fleet.start(node, isolation, { seed: first })
  const result = await run()
  await Promise.all(nodes.map(Fleet.stop))
  return result
}

const countVersions = async (node: number, names: ReadonlyArray<string>): Promise<number> => {
  const replies = await Fleet.inTurn(names, (name) => Fleet.admin(node, `/system/functions/${name}`))
  return replies.reduce((sum, { body }) => sum + JSON.parse(body).history.live.length, 0)
}

/** Deploys while every function is called in turn. */
const measureDeploys = async (first: number, way: Way, { functions, rounds }: Options) => {
  const cwd = `${Fleet.scratch}/project-${first}`
  const names = Array.from({ length: functions }, (_, at) => `f${at}`)
  write(cwd, {
    "shoal.json": JSON.stringify({ name: "shop", functions: ["fns/*"], defaults: { group: "shop" } }),
    ...Object.fromEntries(names.map((name) => [`fns/${name}/index.ts`, handler(name, 0)]))
  })
  Corpus.addTo(cwd, ["hono"])

  const args = way === "project" ? [] : [...names.map((name) => `fns/${name}`), "--group", "shop"]
  const env = {
    SHOAL_SERVER: Fleet.urlOf(first),
    SHOAL_KEY_FILE: `${Fleet.scratch}/key`,
    XDG_CACHE_HOME: `${cwd}-cache`
  }
  const deploy = async (files: Record<string, string>): Promise<number> => {
    write(cwd, files)
    const began = performance.now()
    const { code, stderr } = await shoal(["deploy", ...args], { cwd, entry: Fleet.cli, env, timeoutMs: 600_000 })
    if (code !== 0) throw new Error(stderr.slice(-2000))
    return Math.round(performance.now() - began)
  }
  const firstMs = await deploy({ "shared.ts": "export const shared = 0" })

  const calls: Array<Promise<Fleet.Reply>> = []
  const timer = setInterval(
    () => calls.push(Fleet.request(first + calls.length % 3, `/function/f${calls.length % functions}`)),
    callIntervalMs
  )
  const runs = await Fleet.inTurn(Array.from({ length: rounds }, (_, at) => at + 1), async (round) => {
    const before = await countVersions(first, names)
    const oneMs = await deploy({ "fns/f0/index.ts": handler("f0", round) })
    const versions = await countVersions(first, names) - before
    Fs.rmSync(env.XDG_CACHE_HOME, { recursive: true, force: true })
    const uncachedMs = way === "project" ? await deploy({ "fns/f1/index.ts": handler("f1", round) }) : oneMs
    return { oneMs, uncachedMs, versions, sharedMs: await deploy({ "shared.ts": `export const shared = ${round}` }) }
  })
  clearInterval(timer)

  const final = await Fleet.inTurn(names, (name) => Fleet.request(first + 2, `/function/${name}`))
  const failed = [
    ...(await Promise.all(calls)).filter(({ status }) => status !== 200),
    ...final.filter(({ body }) => !body.endsWith(` ${rounds}`))
  ]
  console.log(
    way,
    JSON.stringify({ firstMs, runs, calls: calls.length, failed: failed.length }),
    ...new Set(failed.map(Fleet.describe))
  )
  return { runs, failed: failed.length }
}

const mustSucceed = async (request: Promise<Fleet.Reply>): Promise<void> => {
  const { body, status } = await request
  if (status >= 300) throw new Error(`${status} ${body}`)
}

/** Deploys, calls and removes one preview through the admin API, which saves two CLI starts. */
const cycle = async (node: number, preview: string): Promise<void> => {
  const path = "/system/projects/shop"
  const functions = await Fleet.inTurn(["a", "b", "c"], async (name) => {
    const code = Fleet.hello(`${name} ${preview}`)
    const bundle = hash("sha256", code)
    await mustSucceed(Fleet.admin(node, `${path}/bundles/${bundle}`, code, "PUT"))
    return {
      name: `${name}--${preview}--shop`,
      bundle,
      size: code.length,
      options: { group: `shop--${preview}--shop` }
    }
  })
  await mustSucceed(Fleet.admin(node, `${path}/deploy`, JSON.stringify({ preview, functions })))
  for (const { name } of functions) await mustSucceed(Fleet.request(node, `/function/${name}`))
  await mustSucceed(Fleet.admin(node, `/async-function/a--${preview}--shop`, "job"))
  await mustSucceed(Fleet.admin(node, path, JSON.stringify({ preview }), "DELETE"))
}

const measurePreviews = async (node: number, { previews, settle }: Options): Promise<void> => {
  let done = 0
  const measureAfter = async (count: number) => {
    await Promise.all([1, 2].map(async () => {
      while (done < count) await cycle(node, `pr-${done++}`)
    }))
    await sleep(settle * 1000)

    const lines = (await Fleet.admin(node, "/metrics")).body.split("\n")
    const mb = Number(/VmRSS:\s*(\d+)/.exec(KernelFiles.read(`/proc/${Fleet.pidsOf(node)[0]}/status`))?.[1]) / 1024
    console.log(
      `after ${count} previews: ${lines.length} lines of metrics, ${
        lines.filter((line) => line.includes("--shop")).length
      } about previews, ${mb.toFixed(0)} MB resident`
    )
    return { lines: lines.length, mb }
  }

  const few = await measureAfter(10)
  const many = await measureAfter(previews)
  report("metrics, against ten previews", many.lines / few.lines, 1.1)
  report("memory, against ten previews", many.mb / few.mb, 1.1)
}

const report = (figure: string, ratio: number, goal: number): void =>
  Goal.report(`${figure}: at most ${goal.toFixed(2)} (measured ${ratio.toFixed(2)})`, ratio <= goal)

const compareDeploys = async (options: Options): Promise<boolean> => {
  const measure = (first: number, way: Way) => withCluster(first, options, () => measureDeploys(first, way, options))
  const own = await measure(0, "project")
  if (options.beside === 1) {
    const old = await measure(3, "separately")
    const ratio = (key: "oneMs" | "uncachedMs" | "sharedMs") =>
      median(own.runs.map((_) => _[key])) / median(old.runs.map((_) => _[key]))
    report("one function changed, against separate deploys", ratio("oneMs"), 1 / 10)
    report("the same without the CLI's cache", ratio("uncachedMs"), 1 / 10)
    report("the shared module changed, against separate deploys", ratio("sharedMs"), 1 / 3)
  }
  return own.failed === 0 && own.runs.every(({ versions }) => versions === 1)
}

export const run = async (options: Options): Promise<boolean> => {
  const hasPassed = options.functions === 0 || await compareDeploys(options)
  if (options.previews > 0) await withCluster(6, options, () => measurePreviews(6, options))
  return hasPassed
}
