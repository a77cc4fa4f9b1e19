/** Measures restarts and joins with a large catalog. The control is the previous release.
 *
 * `--part restart` skips the join, and `SHOAL_MANY` sets the number of functions. Each function has its own bundle.
 * CPU time covers all threads, including the executor's, until a few seconds after the catalog has loaded. */
import * as Crypto from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Manifest from "../../src/contract/Manifest.ts"
import { seal } from "../../src/library/cluster/Store.ts"
import { LocalCluster, type Node } from "../system/e2e/LocalCluster.ts"
import * as PreviousRelease from "../tools/PreviousRelease.ts"
import * as Tokens from "../tools/Tokens.ts"
import * as Builds from "./Builds.ts"
import * as ProcessTree from "./functions/ProcessTree.ts"
import { median, type Row, row } from "./Row.ts"

const size = Number(process.env["SHOAL_MANY"] ?? 14_000)
const settleMs = 5000
const pollMs = 200
/** A join that takes longer reports the number of functions that it has reached. */
const patienceMs = 20_000

const sha256 = (text: string): string => Crypto.createHash("sha256").update(text).digest("hex")

const nameOf = (i: number): string => `function-${i}`

/** Writes functions in the disk format that all releases read. */
const fill = (folder: string): void => {
  for (const each of ["records", "bundles"]) Fs.mkdirSync(Path.join(folder, each), { recursive: true })
  for (let i = 0; i < size; i++) {
    const name = nameOf(i)
    const bundle = `export default () => new Response("${name}")\n`
    const draft = { name, bundle: sha256(bundle), size: bundle.length, limits: Manifest.defaults, env: {} }
    const version = sha256(Manifest.canonical({ ...draft, name: Manifest.FunctionName.make(name) }))
    const stamp = { epoch: 1, sequence: i + 1, master: "n1" }
    const record = {
      name,
      versions: [{ stamp, manifest: { ...draft, version, createdAt: 1_700_000_000_000 + i } }],
      aliases: { live: [{ stamp, version, at: 1_700_000_000_000 + i }] },
      aborted: []
    }
    Fs.writeFileSync(Path.join(folder, "records", name), seal(new TextEncoder().encode(JSON.stringify(record))))
    Fs.writeFileSync(Path.join(folder, "bundles", draft.bundle), bundle)
  }
}

const known = async ({ http }: Node): Promise<number> => {
  const response = await Tokens.fetch(`${http}/system/status`)
  return response.ok ? (await response.json() as { readonly functions: number }).functions : 0
}

/** Waits for the catalog to load, up to `patienceMs`. Returns the function count and elapsed time. */
const learning = async (node: Node, began: number) => {
  while (true) {
    const functions = await known(node)
    const took = performance.now() - began
    if (functions === size || took > patienceMs) return { functions, took }
    await sleep(pollMs)
  }
}

const answers = async ({ http }: Node): Promise<void> => {
  const body = await (await fetch(`${http}/function/${nameOf(size - 1)}`)).text()
  if (body !== nameOf(size - 1)) throw new Error(`unexpected response: ${body}`)
}

interface Result {
  readonly restart: number
  readonly whole: number
  readonly newcomer: { readonly functions: number; readonly took: number; readonly processor: number }
}

const measure = async (entry: string, part: string | undefined): Promise<Partial<Result>> => {
  const cluster = await LocalCluster.empty({ entry, plainEnv: true })
  try {
    fill(Path.join(cluster.folder, "n1"))
    const began = performance.now()
    const first = await cluster.add("n1")
    const { took: whole } = await learning(first, began)
    await sleep(settleMs)
    const restart = ProcessTree.processTime(first.pid)
    await answers(first)
    if (part === "restart") return { restart, whole }
    const joined = performance.now()
    const second = await cluster.add("n2")
    const newcomer = await learning(second, joined)
    if (newcomer.functions === size) {
      await sleep(settleMs)
      await answers(second)
    }
    return { restart, whole, newcomer: { ...newcomer, processor: ProcessTree.processTime(second.pid) } }
  } finally {
    await cluster.stop()
  }
}

export const run = async (
  progress: (line: string) => void,
  { part, runs = 3 }: { readonly runs?: number; readonly part?: string }
): Promise<ReadonlyArray<Row>> => {
  const contestants = [Builds.recorded(), Builds.current()]
  const results = contestants.map((): Array<Partial<Result>> => [])
  for (let round = 0; round < runs; round++) {
    for (const [i, entry] of contestants.entries()) {
      const result = await measure(entry, part)
      progress(`${i === 0 ? PreviousRelease.version : "this"}: ${JSON.stringify(result)}`)
      results[i]?.push(result)
    }
  }
  const rowOf = (name: string, unit: string, value: (result: Partial<Result>) => number | undefined): Array<Row> => {
    const [before = [], now = []] = results.map((all) => all.flatMap((result) => value(result) ?? []))
    return now.length === 0
      ? []
      : [row(name, unit, now, { name: `release ${PreviousRelease.version}`, p50: median(before) })]
  }
  return [
    ...rowOf("many.restart-processor-time", "ms", ({ restart }) => restart),
    ...rowOf("many.restart-until-all-are-known", "ms", ({ whole }) => whole),
    ...rowOf("many.newcomer-knows", "functions", ({ newcomer }) => newcomer?.functions),
    ...rowOf("many.newcomer-after", "ms", ({ newcomer }) => newcomer?.took),
    ...rowOf("many.newcomer-processor-time", "ms", ({ newcomer }) => newcomer?.processor)
  ]
}
