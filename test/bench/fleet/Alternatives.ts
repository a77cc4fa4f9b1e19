/** Other ways to run the same handlers on several machines. Each keeps its data in three synced copies of Valkey. */
import * as Fs from "node:fs"
import process from "node:process"
import * as Programs from "../../tools/Programs.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { launch, startValkey, valkeyPort } from "../kv/Baselines.ts"
import type { Contestant } from "./Contestant.ts"
import * as Fleet from "./Fleet.ts"
import * as Workerd from "./Workerd.ts"

interface Setting {
  readonly nodes: ReadonlyArray<number>
  readonly codes: ReadonlyMap<string, string>
  /** Holds each handler as `NAME.mjs`. */
  readonly directory: string
}

interface Alternative {
  readonly name: string
  /** Returns the process IDs. */
  readonly start: (setting: Setting) => Promise<ReadonlyArray<number>>
}

const portOf = (node: number): string => new URL(Fleet.urlOf(node)).port

const runScript = (file: string, node: number, ...args: ReadonlyArray<string>): number =>
  launch(process.execPath, [`${process.env["BASELINES"]}/${file}`, portOf(node), `${valkeyPort}`, ...args])

const awaitHandler = (node: number, name = ""): Promise<unknown> =>
  waitUntil("the server listens", async () => (await Fleet.request(node, `/function/${name}?kind=plain`)).status > 0)

/** One program, so its handlers cannot be deployed separately. */
const monolith: Alternative = {
  name: "Node.js and Valkey",
  start: async ({ codes, directory, nodes }) =>
    nodes.map((node) => runScript("hono.js", node, directory, ...codes.keys()))
}

const firstUpstream = 1000

const nginxConfig = (node: number, names: ReadonlyArray<string>): string => {
  const upstreams = names.map((name, at) =>
    `upstream ${name} { server 127.0.0.1:${portOf(firstUpstream + at)}; keepalive 8; keepalive_timeout 4s; }`
  )
  const locations = names.map((name) => `location = /function/${name} { proxy_pass http://${name}; }`)
  return `daemon off; master_process off; pid ${Fleet.scratch}/nginx${node}.pid;
    events { worker_connections 8192; }
    http {
      access_log off; keepalive_requests 1000000; proxy_http_version 1.1; proxy_set_header Connection "";
      ${upstreams.join("\n")}
      server { listen 127.0.0.1:${portOf(node)}; ${locations.join("\n")} }
    }`
}

/** One process for each function in the cluster, behind nginx on each machine. */
const processes: Alternative = {
  name: "a process each and Valkey",
  start: async ({ codes, directory, nodes }) => {
    Programs.need("nginx")
    const names = [...codes.keys()]
    const servers = await Fleet.inTurn(names.entries(), async ([at, name]) => {
      const pid = runScript("hono.js", firstUpstream + at, directory, name)
      await awaitHandler(firstUpstream + at, name)
      return pid
    })

    const proxies = nodes.map((node) => {
      const file = `${Fleet.scratch}/nginx${node}.conf`
      Fs.writeFileSync(file, nginxConfig(node, names))
      return launch("nginx", ["-c", file])
    })
    return [...servers, ...proxies]
  }
}

const bridgeOffset = 50

/** Gives a handler its binding, which calls the bridge. */
const workerEntry = `import handler from "handler"
const call = (STORE, method) => async (...args) =>
  (await STORE.fetch("http://store/", { headers: { "x-call": JSON.stringify([method, ...args]) } })).json()
let DATA
export default {
  fetch(request, { STORE }) {
    DATA ??= { get: call(STORE, "get"), put: call(STORE, "put"), increment: call(STORE, "increment") }
    return handler.fetch(request, { DATA })
  }
}`

/** An isolate for each function, behind a routing Worker, and an HTTP bridge to Valkey on each machine. */
const workerd: Alternative = {
  name: "workerd and Valkey",
  start: async ({ codes, nodes }) => {
    const started = await Fleet.inTurn(nodes, async (node) => [
      runScript("bridge.js", node + bridgeOffset),
      await Workerd.start(node, codes, { store: { node: node + bridgeOffset, entry: workerEntry } })
    ])
    return started.flat()
  }
}

const all: Readonly<Record<string, Alternative>> = { monolith, processes, workerd }

export const start = async (kind: string, setting: Setting): Promise<Contestant> => {
  const { name, start } = all[kind] ?? monolith
  const pids = [...await startValkey(), ...await start(setting)]
  for (const node of setting.nodes) await awaitHandler(node, setting.codes.keys().next().value)
  return { name, nodes: setting.nodes, pids, emptyMb: 0 }
}
