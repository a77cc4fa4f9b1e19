/** Starts the stores that `run.sh` installed. Each serves the handler on the port of an unused node. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import process from "node:process"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { type Contestant, treeMicros } from "./Meter.ts"
import * as Store from "./Store.ts"

export const valkeyPort = 6400

export const launch = (command: string, args: ReadonlyArray<string>): number => {
  const { pid } = spawn(command, args, { cwd: Fleet.scratch, stdio: ["ignore", "ignore", "inherit"] })
  if (pid === undefined) throw new Error(`cannot start ${command}`)
  return pid
}

const serve = async (file: string, node: number, argument: string): Promise<number> => {
  const pid = launch(process.execPath, [
    `${process.env["BASELINES"]}/${file}`,
    new URL(Fleet.urlOf(node)).port,
    argument
  ])
  await Store.awaitInstances([node])
  return pid
}

const stop = (pids: ReadonlyArray<number>) => (): void => Store.signal(pids.flatMap(ProcessTree.pids), "SIGKILL")

/** A primary and two replicas, which all sync a write before it is acknowledged. */
export const startValkey = (): Promise<ReadonlyArray<number>> =>
  Fleet.inTurn([0, 1, 2], async (index) => {
    const directory = Fs.mkdtempSync(`${Fleet.scratch}/valkey-`)
    const pid = launch(
      "valkey-server",
      [
        ["--bind", "127.0.0.1", "--port", `${valkeyPort + index}`, "--dir", directory, "--save", ""],
        ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"],
        index === 0 ? [] : ["--replicaof", "127.0.0.1", `${valkeyPort}`]
      ].flat()
    )
    await waitUntil("Valkey starts", () => Fs.existsSync(`${directory}/appendonlydir`))
    return pid
  })

export const valkey = async (node: number, keys: number): Promise<Contestant & Disposable> => {
  const servers = await startValkey()
  const caller = await serve("valkey.js", node, `${valkeyPort}`)
  const clocks = () => ({ callers: treeMicros([caller]), servers: treeMicros(servers) })
  return { name: "Valkey", nodes: [node], keys, clocks, [Symbol.dispose]: stop([caller, ...servers]) }
}

/** One copy, in the same process as its callers. */
export const miniflare = async (node: number, keys: number): Promise<Contestant & Disposable> => {
  const pid = await serve("miniflare.js", node, `${Fleet.scratch}/miniflare`)
  const clocks = () => ({ "callers and store": treeMicros([pid]) })
  return { name: "Miniflare", nodes: [node], keys, clocks, [Symbol.dispose]: stop([pid]) }
}
