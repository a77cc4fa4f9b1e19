/** Runs a five-node cluster in one process and deploys a function to it programmatically.
 *
 * Run: node examples/03-cluster.ts
 *
 * Expected output ("..." marks text that varies):
 *   5 nodes: n1 master, 2 replicas, 2 workers
 *   deployed greet
 *   n1 answers "hello from greet", ...
 *   n2 answers "hello from greet", ...
 *   n3 answers "hello from greet", ...
 *   n4 answers "hello from greet", ...
 *   n5 answers "hello from greet", ...
 *   all nodes have left
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { Catalog, ClusterManager, Node, type NodeConfig, Transport } from "shoal"

const directory = mkdtempSync(join(tmpdir(), "shoal-example-"))
process.once("exit", () => rmSync(directory, { recursive: true, force: true }))
const anyPort = { host: "127.0.0.1", port: 0 }

const config = (name: string, seeds: ReadonlyArray<string>): NodeConfig.NodeConfig => ({
  name,
  bind: anyPort,
  http: anyPort,
  rpc: anyPort,
  data: anyPort,
  join: seeds,
  dataDir: join(directory, name),
  profile: "local",
  tags: {},
  release: "example",
  label: "example",
  spares: 1,
  lingerMs: 0
})

/** Builds a fresh layer for each node. A real application has one node and provides `Node.layer(config)` once. */
const start = Effect.fn("start")(function*(name: string, seeds: ReadonlyArray<string>) {
  const context = yield* Layer.build(Layer.fresh(Node.layer(config(name, seeds))))
  return {
    name,
    node: Context.get(context, Node.Node),
    cluster: Context.get(context, ClusterManager.ClusterManager),
    catalog: Context.get(context, Catalog.Catalog)
  }
})

const greet = `export default () => new Response("hello from greet")`

const program = Effect.gen(function*() {
  const first = yield* start("n1", [])
  const seed = Transport.formatAddress(first.node.addresses.gossip)
  const others = yield* Effect.forEach(["n2", "n3", "n4", "n5"], (name) => start(name, [seed]), {
    concurrency: "unbounded"
  })
  const nodes = [first, ...others]

  for (const { cluster } of nodes) {
    yield* cluster.views.pipe(
      Stream.takeUntil(({ members, reign }) => members.length === 5 && reign !== undefined),
      Stream.runDrain
    )
  }
  const { members } = yield* first.cluster.view
  const count = (role: string) => members.filter((member) => member.role === role).length
  yield* Console.log(
    `${members.length} nodes: ${first.name} ${members.find(({ id }) => id === "n1")?.role}, ` +
      `${count("replica")} replicas, ${count("worker")} workers`
  )

  yield* first.catalog.deploy({ name: "greet", bundle: new TextEncoder().encode(greet) })
  yield* Console.log("deployed greet")

  for (const { name, node } of nodes) {
    const response = yield* HttpClient.get(`http://${Transport.formatAddress(node.addresses.http)}/function/greet`)
    const { "x-shoal-hops": hops, "x-shoal-start": began } = response.headers
    yield* Console.log(`${name} answers "${yield* response.text}", ${hops} hops, ${began}`)
  }

  yield* Effect.forEach(nodes, ({ node }) => node.leave, { concurrency: "unbounded" })
  yield* Console.log("all nodes have left")
}).pipe(Effect.scoped, Effect.provide([FetchHttpClient.layer, Logger.layer([])]))

NodeRuntime.runMain(program)
