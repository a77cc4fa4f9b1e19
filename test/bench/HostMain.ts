/** Runs a real node inside an application that toggles a route registration on each SIGUSR2. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { fileURLToPath } from "node:url"
import { run } from "../../src/cli/Program.ts"
import { ClusterManager } from "../../src/cluster/ClusterManager.ts"
import { formatAddress } from "../../src/membership/Transport.ts"
import * as Node from "../../src/node/Node.ts"

const host: typeof Node.run = (config, onReady) =>
  Effect.scoped(Effect.gen(function*() {
    const context = yield* Layer.build(Node.layer(config))
    const { addresses, ended, name } = Context.get(context, Node.Node)
    const manager = Context.get(context, ClusterManager)
    const fork = Effect.runForkWith(yield* Effect.context<never>())
    let live = false
    process.on("SIGUSR2", () => {
      live = !live
      fork(live ? manager.register("written") : manager.deregister("written"))
    })
    const { data, gossip, http, rpc } = addresses
    onReady({
      name,
      gossip: formatAddress(gossip),
      http: formatAddress(http),
      rpc: formatAddress(rpc),
      data: formatAddress(data)
    })
    yield* ended
  }))

run({
  args: process.argv.slice(2),
  entry: fileURLToPath(import.meta.url),
  loadNode: () =>
    Promise.resolve({
      run: (config, onReady, onListening) =>
        host(config, (ready) => {
          onListening?.(ready)
          onReady(ready)
        })
    }),
  loadBundler: () => import("../../src/bundler/Bundler.ts")
})
