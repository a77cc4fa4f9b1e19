/** A node beside a process that announces an earlier feature level. */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import * as ControlServer from "../../../src/library/cluster/ControlServer.ts"
import * as Floor from "../../../src/library/cluster/state/Floor.ts"
import * as NodeMeta from "../../../src/library/cluster/state/NodeMeta.ts"
import * as NodeTransport from "../../../src/library/member/NodeTransport.ts"
import * as Membership from "../../../src/library/membership/Membership.ts"
import { formatAddress } from "../../../src/library/membership/Transport.ts"
import * as PeerServer from "../../../src/library/peers/PeerServer.ts"
import * as Node from "../../../src/node/Node.ts"
import * as ClockRpc from "../../../src/platform/health/doctor/ClockRpc.ts"

const label = "test"
const free = "127.0.0.1:0"

const startNode = Effect.fnUntraced(function*(join: ReadonlyArray<string>) {
  const dataDir = yield* Effect.acquireRelease(
    Effect.sync(() => Fs.mkdtempSync(Path.join(tmpdir(), "shoal-floor-"))),
    (made) => Effect.sync(() => Fs.rmSync(made, { recursive: true, force: true }))
  )
  const settings = { name: "new", label, bind: free, http: free, dataDir, join, spares: 0, lingerMs: 0 }
  const services = yield* Layer.build(Node.layer(settings))
  return { node: Context.get(services, Node.Node), cluster: Context.get(services, ClusterManager) }
})

/** Returns the gossip address, and an effect that leaves only the metadata of the process behind. */
const startOld = Effect.fnUntraced(function*(join: ReadonlyArray<string>) {
  const bootId = 7
  const self = { id: "old", bootId, label, epoch: Effect.succeed(0) }
  const scope = yield* Scope.fork(yield* Effect.scope)
  const server = yield* ControlServer.layer(ClockRpc.ClockRpc, ClockRpc.layer).pipe(
    Layer.provideMerge(PeerServer.layer({ self, bind: { host: "127.0.0.1", port: 0 } })),
    Layer.provide(NodeTransport.layer),
    Layer.buildWithScope(scope)
  )
  const rpc = formatAddress(Context.get(server, PeerServer.PeerServer).address)
  const metadata = NodeMeta.encode({ http: "", rpc, data: "", release: "0.10.0", eligible: true, tags: {}, level: 8 })
  const member = yield* Layer.build(
    Layer.provide(Membership.layer({ name: "old", bootId, label, bind: free, join, metadata }), NodeTransport.layer)
  )
  const { address } = yield* Context.get(member, Membership.Membership).self
  return { gossip: formatAddress(address), stopServer: Scope.close(scope, Exit.void) }
})

const awaitOld = (cluster: ClusterManager["Service"]) =>
  Effect.map(cluster.view, ({ members }) => members.find(({ id }) => id === "old")).pipe(
    Effect.repeat({ until: (member) => member !== undefined, schedule: Schedule.spaced("20 millis") })
  )

const keepsRunning = (node: Node.Node["Service"]) =>
  Effect.map(Effect.timeoutOption(node.ended, "1 second"), (ended) => assert.isTrue(Option.isNone(ended)))

it.live("stops with the steps if it joins an old cluster", () =>
  Effect.gen(function*() {
    const { node } = yield* startNode([(yield* startOld([])).gossip])
    const { message } = yield* Effect.flip(node.ended)
    assert.include(message, "old runs Shoal 0.10.0")
    assert.include(message, Floor.steps)
  }))

it.live("takes an old process that cannot be reached for a node that is down", () =>
  Effect.gen(function*() {
    const old = yield* startOld([])
    yield* old.stopServer
    const { cluster, node } = yield* startNode([old.gossip])
    assert.strictEqual((yield* awaitOld(cluster))?.meta?.release, "0.10.0")
    yield* keepsRunning(node)
  }))

it.live("keeps running, and gives no role to an old node that joins later", () =>
  Effect.gen(function*() {
    const { cluster, node } = yield* startNode([])
    yield* startOld([formatAddress(node.addresses.gossip)])
    assert.deepInclude(yield* awaitOld(cluster), { status: "alive", role: undefined, meta: undefined })
    yield* keepsRunning(node)
  }))
