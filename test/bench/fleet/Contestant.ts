/** Starts and saturates the servers that the scenarios compare. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import { promisify } from "node:util"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { sum, tally } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Handlers from "./Handlers.ts"
import * as Workerd from "./Workerd.ts"

export interface Contestant {
  readonly name: string
  readonly nodes: ReadonlyArray<number>
  /** Whether each function has its own port. They follow that of the only node. */
  readonly hasPorts?: boolean
  /** The main process of each node. */
  readonly pids: ReadonlyArray<number>
  /** The memory that was in use before the first deploy. */
  readonly emptyMb: number
}

export interface Sample {
  readonly contestant: Contestant
  readonly functions: number
  readonly perSecond: number
  readonly failed: number
  /** The CPU time per call, in all processes and in the nodes alone. */
  readonly micros: number
  readonly nodeMicros: number
}

export const total = (pids: ReadonlyArray<number>, read: (pid: number) => number): number => sum(pids.map(read))

export const startCluster = async (
  name: string,
  functions: ReadonlyMap<string, string>,
  options: Record<"entry" | "group" | "isolation", string> & Record<"nodes" | "seed", number>
): Promise<Contestant> => {
  const { entry, group, isolation, seed } = options
  const nodes = Array.from({ length: options.nodes }, (_, index) => seed + index)
  await Fleet.inTurn(nodes, (node) => Fleet.start(node, isolation, { entry, seed }))
  const pids = nodes.flatMap(Fleet.pidsOf)
  const emptyMb = total(pids, ProcessTree.memory)
  await Fleet.inTurn(functions, ([service, code]) => Fleet.mustDeploy(service, code, { group, node: seed }))
  return { name, nodes, pids, emptyMb }
}

/** Starts workerd twice. It needs a routing Worker to serve many functions on one port, and is fastest without. */
export const startWorkerd = async (
  functions: ReadonlyMap<string, string>
): Promise<readonly [Contestant, Contestant]> => [
  { name: "workerd, routed", nodes: [99], pids: [await Workerd.start(99, functions)], emptyMb: 0 },
  {
    name: "workerd, a port each",
    nodes: [100],
    hasPorts: true,
    pids: [await Workerd.start(100, functions, { hasPorts: true })],
    emptyMb: 0
  }
]

/** Calls every function once, and returns the number of failed or wrong calls. */
export const verify = async ({ hasPorts, name, nodes }: Contestant, names: ReadonlyArray<string>): Promise<number> => {
  const results = await Fleet.inTurn(
    names.entries(),
    ([index, service]) => Handlers.call((nodes[index % nodes.length] ?? 0) + (hasPorts ? index : 0), service)
  )
  const wrong = results.filter(({ isRight }) => !isRight)
  if (wrong.length > 0) console.log(`${name}: ${tally(wrong.map(Fleet.describe))}`)
  return wrong.length
}

export const load = async (
  contestant: Contestant,
  { connections, functions, seconds }: Record<"connections" | "functions" | "seconds", number>,
  queries: ReadonlyArray<string> = ["q=1"]
): Promise<Sample> => {
  const { hasPorts = false, nodes, pids } = contestant
  // A thread of wrk calls one port.
  const threads = hasPorts ? functions : 1
  const script = `${Fleet.scratch}/load.lua`
  Fs.writeFileSync(
    script,
    `local all = {}
    local threads = 0
    function setup(thread)
      thread.addr = wrk.lookup(wrk.host, tostring(wrk.port + threads))[1]
      threads = threads + 1
    end
    function init()
      math.randomseed(wrk.port)
      local queries = { ${queries.map((query) => JSON.stringify(query)).join()} }
      for i = 1, ${Math.max(functions, queries.length)} do
        local path = "/function/f" .. (i % ${functions}) .. "?" .. queries[1 + i % #queries]
        all[i] = wrk.format("GET", path, { ["User-Agent"] = "wrk" })
      end
    end
    function request() return all[math.random(#all)] end`
  )
  const flags = [
    `-t${threads}`,
    `-c${threads * Math.ceil(connections / nodes.length / threads)}`,
    `-d${seconds}s`,
    "--timeout=60s",
    "-s",
    script
  ]
  const before = { all: total(pids, ProcessTree.processTime), nodes: total(pids, ProcessTree.timeOf) }
  const outputs = await Promise.all(nodes.map((node) => promisify(execFile)("wrk", [...flags, Fleet.urlOf(node)])))
  const count = (pattern: RegExp): number =>
    sum(outputs.flatMap(({ stdout }) => Array.from(stdout.matchAll(pattern), ([, digits]) => Number(digits))))
  const calls = count(/(\d+) requests in/g)
  if (calls === 0) throw new Error(`${contestant.name} answered no call in ${seconds} s`)
  return {
    contestant,
    functions,
    perSecond: calls / seconds,
    failed: count(/(?:3xx responses:|connect|, read|, write|, timeout) (\d+)/g),
    micros: 1000 * (total(pids, ProcessTree.processTime) - before.all) / calls,
    nodeMicros: 1000 * (total(pids, ProcessTree.timeOf) - before.nodes) / calls
  }
}
