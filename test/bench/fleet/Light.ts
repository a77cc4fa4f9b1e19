/** Measures a grouped call at an everyday rate. The baseline is the same handlers in workerd, behind a routing Worker. */
import { spawn } from "node:child_process"
import * as Goal from "../Goal.ts"
import * as Fleet from "./Fleet.ts"
import * as Steady from "./Steady.ts"
import * as Workerd from "./Workerd.ts"

/** `neighbors` is the number of other busy programs on the machine. */
export const defaults = { nodes: 1, functions: 100, rate: 40, neighbors: 0, settle: 20, seconds: 15 }

type Options = typeof defaults

const workerdNode = 99
const goal = 2.5

const codeOf = (name: string): string =>
  `export default { fetch: (request) => Response.json(["${name}", new URL(request.url).searchParams.get("q")]) }`

export const run = async (options: Options): Promise<boolean> => {
  const codes = new Map(Array.from({ length: options.functions }, (_, index) => [`f${index}`, codeOf(`f${index}`)]))
  const nodes = [...Array(options.nodes).keys()]
  const settings = { group: "shop" }
  await Fleet.inTurn(nodes, (node) => Fleet.start(node))
  await Fleet.inTurn(codes, ([name, code]) => Fleet.mustDeploy(name, code, settings))
  const workerd = await Workerd.start(workerdNode, codes)

  // Each has a session of its own, as a build would.
  for (let count = 0; count < options.neighbors; count++) {
    spawn("sh", ["-c", "while :; do :; done"], { detached: true, stdio: "ignore" })
  }
  const [ours, theirs] = await Steady.compare(
    { name: "Shoal", nodes, pids: nodes.flatMap(Fleet.pidsOf) },
    { name: "workerd", nodes: [workerdNode], pids: [workerd] },
    { ...options, query: () => "q=1", isRight: (name, body) => body === `["${name}","1"]` }
  )

  const ratio = ours.micros / theirs.micros
  Goal.report(`a call costs ${ratio.toFixed(2)} times workerd's, and may cost ${goal}`, ratio <= goal)
  Goal.report(`it takes ${(ours.ms / theirs.ms).toFixed(2)} times as long, and may take 1`, ours.ms <= theirs.ms)
  console.log(`${ours.failed + theirs.failed} calls failed`)
  return ours.failed + theirs.failed === 0
}
