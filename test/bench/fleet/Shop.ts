/** Starts many grouped functions that use the store, and an alternative that runs the same handlers beside them. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Ballast from "../kv/Ballast.ts"
import { launch } from "../kv/Baselines.ts"
import * as Store from "../kv/Store.ts"
import * as Alternatives from "./Alternatives.ts"
import type { Contestant } from "./Contestant.ts"
import { sum } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"

/** `keys` adds other keys to Shoal's store. `floor=1` replaces Shoal with the least that its architecture could cost. */
export const defaults = {
  nodes: 3,
  functions: 200,
  kinds: "plain,read,write",
  keys: 0,
  floor: 0,
  against: "monolith"
}

type Options = typeof defaults

const users = 1000
const holders = [0, 1, 2]

const codeOf = (name: string): string => `export default { async fetch(request, { DATA }) {
    const query = new URL(request.url).searchParams, kind = query.get("kind"), user = query.get("user")
    if (kind === "fill") await Promise.all(Array.from({ length: ${users} }, (_, id) =>
      DATA.put("session/" + id, JSON.stringify({ id, text: "x".repeat(180) }))))
    const session = kind === "plain" ? undefined : await DATA.get("session/" + user, "json")
    if (session !== undefined && session.id !== +user) throw new Error("wrong session")
    const visits = kind === "write" ? await DATA.increment("visits/" + user, 1) : undefined
    return Response.json({ name: "${name}", visits })
  } }`

/** Returns the query of a random user's call. */
export const queryOf = (kind: string): string => `kind=${kind}&user=${Math.floor(users * Math.random())}`

const startShoal = async (codes: ReadonlyMap<string, string>, options: Options): Promise<Contestant> => {
  const nodes = [...Array(options.nodes).keys()]
  const start = (node: number) => Fleet.start(node, "required", { isRoot: false })
  if (options.keys > 0) {
    await Fleet.inTurn(holders, start)
    await Fleet.admin(0, "/system/kv/value?namespace=first&key=first", "1", "PUT")
    await Store.awaitHolders(holders)
    await Store.kill(holders)
    Ballast.add(holders, options.keys)
    await Promise.all(nodes.map(start))
    await Store.awaitHolders(holders)
    await Store.awaitVerified(0)
  } else await Fleet.inTurn(nodes, start)

  const settings = { group: "shop", options: { kv: { DATA: "shop" } } }
  await Fleet.inTurn(codes, ([name, code]) => Fleet.mustDeploy(name, code, settings))
  return { name: "Shoal", nodes, pids: nodes.flatMap(Fleet.pidsOf), emptyMb: 0 }
}

const startFloor = async (directory: string, options: Options): Promise<Contestant> => {
  const nodes = [...Array(options.nodes).keys()]
  const main = Path.join(import.meta.dirname, "floor/FloorMain.ts")
  const pids = nodes.map((node) =>
    launch(process.execPath, [main, "gateway", `${node}`, `${options.nodes}`, directory])
  )
  for (const node of nodes) {
    await waitUntil("the floor listens", async () => (await Fleet.request(node, "/function/f0?kind=plain")).status > 0)
  }
  return { name: "the floor", nodes, pids, emptyMb: 0 }
}

const call = ({ nodes }: Contestant, index: number, kind: string): Promise<Fleet.Reply> =>
  Fleet.request(nodes[index % nodes.length] ?? 0, `/function/f${index}?kind=${kind}&user=1`)

const fill = async (contestant: Contestant, functions: number): Promise<void> => {
  await call(contestant, 0, "fill")
  for (let index = 0; index < functions; index++) {
    const { body, status } = await call(contestant, index, "write")
    const expected = JSON.stringify({ name: `f${index}`, visits: index + 1 })
    if (body !== expected) throw new Error(`${contestant.name}: ${status} ${body}`)
  }
}

/** Calls every function through every node, and returns whether each node ran them all itself. */
const visitAll = async ({ nodes }: Contestant, functions: number): Promise<boolean> => {
  const isLocal = async (node: number, index: number): Promise<boolean> =>
    (await Fleet.request(node, `/function/f${index}?${queryOf("read")}`)).headers["x-shoal-node"] === `n${node}`
  const results = await Promise.all(
    nodes.map((node) => Fleet.inTurn(Array(functions).keys(), (index) => isLocal(node, index)))
  )
  return results.flat().every(Boolean)
}

/** Returns Shoal or the floor, and then the alternative. Both hold the same data. */
export const start = async (options: Options): Promise<readonly [subject: Contestant, baseline: Contestant]> => {
  const codes = new Map(Array.from({ length: options.functions }, (_, index) => [`f${index}`, codeOf(`f${index}`)]))
  const directory = Fs.mkdtempSync(`${Fleet.scratch}/handlers-`)
  for (const [name, code] of codes) Fs.writeFileSync(`${directory}/${name}.mjs`, code)

  const subject = await (options.floor === 1 ? startFloor(directory, options) : startShoal(codes, options))
  const nodes = subject.nodes.map((node) => 100 + node)
  const baseline = await Alternatives.start(options.against, { nodes, codes, directory })
  for (const contestant of [subject, baseline]) {
    await fill(contestant, options.functions)
    await visitAll(contestant, options.functions)
  }

  // Local instances start in the background, which must not count toward a call.
  if (options.floor === 0) {
    await waitUntil("every node runs every function", () => visitAll(subject, options.functions))
  }
  return [subject, baseline]
}

/** Counts the suspicions and changes of master in the nodes' logs. */
export const countUpsets = (): number => {
  const logs = Fs.globSync(`${Fleet.scratch}/n*.log`).map((file) => Fs.readFileSync(file, "utf8"))
  return sum(logs.map((log) => log.match(/member suspected|became master/g)?.length ?? 0))
}
