/** Times the CLI's bulk commands on a store of `small` and of `large` MiB, and samples the memory that they add. */
import { execFile } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import process from "node:process"
import { promisify } from "node:util"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Goal from "../Goal.ts"
import * as Database from "./Database.ts"
import * as Store from "./Store.ts"

/** Each value has `value` random bytes. The import always runs, because it fills the store. */
export const defaults = {
  small: 100,
  large: 1024,
  value: 16_384,
  nodes: 3,
  steps: "export,backup,restore,postgres,embedded"
}

const file = `${Fleet.scratch}/transfer`
const steps = {
  import: ["kv", "import", "bench", file],
  export: ["kv", "export", "bench", file],
  backup: ["backup", file],
  restore: ["restore", file, "--overwrite-keys"],
  postgres: ["kv", "move", "postgres"],
  embedded: ["kv", "move", "embedded"]
}

const residentMb = (pid: number): number =>
  Number(/^VmRSS:\s+(\d+)/m.exec(KernelFiles.read(`/proc/${pid}/status`))?.[1] ?? 0) * 1024 / 1e6

/** Runs a command, and returns the CLI's peak memory and the most that each node has added. */
const measure = async (nodes: ReadonlyArray<number>, args: ReadonlyArray<string>) => {
  const before = nodes.flatMap(Fleet.pidsOf).map((pid) => ({ pid, mb: residentMb(pid), addedMb: 0 }))
  const began = performance.now()
  const flags = ["--json", `--server=${Fleet.urlOf(0)}`, `--key-file=${Fleet.scratch}/key`]
  const running = promisify(execFile)(process.execPath, [Fleet.cli, ...args, ...flags])
  let cliMb = 0
  const sampler = setInterval(() => {
    cliMb = Math.max(cliMb, residentMb(running.child.pid ?? 0))
    for (const node of before) node.addedMb = Math.max(node.addedMb, residentMb(node.pid) - node.mb)
  }, 20)
  const { stdout } = await running.finally(() => clearInterval(sampler))
  return {
    cliMb,
    nodeMb: before.map(({ addedMb }) => Math.round(addedMb)),
    seconds: (performance.now() - began) / 1000,
    result: JSON.parse(stdout)
  }
}

/** Starts new processes, so that a step cannot reuse the memory of the one before it. */
const restart = async (nodes: ReadonlyArray<number>, mebibytes: number): Promise<void> => {
  const pids = nodes.flatMap(Fleet.pidsOf)
  Store.signal(pids, "SIGKILL")
  await waitUntil("the nodes exit", () => !pids.some(Fleet.isRunning))
  await Promise.all(
    nodes.map((node) => Fleet.start(node, "off", { isRoot: false, flags: [`--kv-size=${4 * mebibytes}MiB`] }))
  )
  await waitUntil("the store accepts writes", () => measure(nodes, ["kv", "put", "other", "key", "value"]))
  await Store.awaitHolders(nodes)
}

const writeInput = (keys: number, bytes: number): void => {
  for (let i = 0; i < keys; i++) {
    const entry = {
      key: `key:${String(i).padStart(9, "0")}`,
      value: randomBytes(bytes).toString("base64"),
      base64: true
    }
    Fs.appendFileSync(file, `${i === 0 ? "[" : ","}${JSON.stringify(entry)}\n`)
  }
  Fs.appendFileSync(file, "]")
}

export const run = async ({ large, small, value, ...options }: typeof defaults): Promise<void> => {
  const nodes = [...Array(options.nodes).keys()]
  const firstRates = new Map<string, number>()
  for (const mebibytes of new Set([small, large])) {
    const keys = Math.ceil(mebibytes * 2 ** 20 / value)
    await using database = await Database.start()
    process.env["SHOAL_KV_DATABASE"] = database.url
    writeInput(keys, value)
    for (const [name, args] of Object.entries(steps)) {
      if (name !== "import" && !options.steps.includes(name)) continue
      await restart(nodes, mebibytes)
      const idle = await measure(nodes, ["kv", "get", "other", "key"])
      const { cliMb, nodeMb, result, seconds } = await measure(nodes, args)
      const counted =
        (args[1] === "move" ? await Store.inspect<typeof result>(0, "/system/kv/namespaces") : result).namespaces
          ?.[0] ?? result
      if ((counted.written ?? counted.keys) !== keys) throw new Error(`${name} missed keys: ${JSON.stringify(result)}`)
      const addedMb = cliMb - idle.cliMb
      console.log(
        `${name} of ${mebibytes} MiB: ${seconds.toFixed(1)} s, nodes +${nodeMb.join("/")} MB, CLI +${
          addedMb.toFixed(0)
        } MB`
      )
      Goal.report(`${name} adds at most 100 MB to any process`, Math.max(...nodeMb, addedMb) <= 100)
      const first = firstRates.get(name)
      if (first === undefined) firstRates.set(name, seconds / mebibytes)
      else Goal.report(`the time of ${name} grows linearly`, seconds / mebibytes <= 1.25 * first)
    }
    await Store.discard()
  }
}
