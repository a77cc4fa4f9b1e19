/** How a member reacts to the runtime and the log level that it is started with. */
import { assert, describe, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import { Rpc, RpcGroup } from "effect/rpc"
import process from "node:process"
import * as ClusterManager from "../../../src/library/cluster/ClusterManager.ts"
import * as Leader from "../../../src/library/cluster/Leader.ts"
import * as Roles from "../../../src/library/cluster/Roles.ts"
import * as NodeMember from "../../../src/library/member/NodeMember.ts"
import * as PeerRpc from "../../../src/library/peers/PeerRpc.ts"

describe("NodeMember", () => {
  for (const runtime of ["Bun", "Deno"]) {
    it.live(`rejects cluster keys on ${runtime}`, () =>
      Effect.gen(function*() {
        yield* Effect.acquireRelease(
          Effect.sync(() => Reflect.set(process.versions, runtime.toLowerCase(), "1.0.0")),
          () => Effect.sync(() => Reflect.deleteProperty(process.versions, runtime.toLowerCase()))
        )
        const layer = NodeMember.layer({
          name: "a",
          bind: "127.0.0.1:0",
          keys: [btoa("0123456789abcdefghijklmnopqrstuv")]
        })
        assert.include((yield* Effect.flip(Layer.build(layer))).message, `which ${runtime} does not support`)
      }))
  }

  for (const level of ["info", "warn"]) {
    it.live(`applies SHOAL_LOG_LEVEL=${level} to elections, but not to the program`, () =>
      Effect.gen(function*() {
        const lines: Array<string> = []
        const env = { SHOAL_NAME: "a", SHOAL_BIND: "127.0.0.1:0", SHOAL_LOG_LEVEL: level }
        const layer = Leader.layer({ settle: 0 }).pipe(
          Layer.provide(NodeMember.layerFromEnv),
          Layer.provide(ConfigProvider.layer(ConfigProvider.fromUnknown(env))),
          Layer.provideMerge(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))]))
        )
        yield* Leader.run("job", Effect.andThen(Effect.log("working"), Effect.fail("done"))).pipe(
          Effect.flip,
          Effect.provide(layer)
        )
        assert.include(lines, "working")
        assert.strictEqual(lines.includes("became leader"), level === "info")
      }))

    it.live(`applies SHOAL_LOG_LEVEL=${level} to roles, but not to the program's RPC handlers`, () =>
      Effect.gen(function*() {
        const lines: Array<string> = []
        const env = { SHOAL_NAME: "a", SHOAL_BIND: "127.0.0.1:0", SHOAL_LOG_LEVEL: level }
        const group = RpcGroup.make(Rpc.make("Ping"))
        const layer = PeerRpc.layerServer("ping", group).pipe(
          Layer.provide(group.toLayer({ Ping: () => Effect.log("handling") })),
          Layer.provideMerge(Roles.layer),
          Layer.provideMerge(NodeMember.layerFromEnv),
          Layer.provide(ConfigProvider.layer(ConfigProvider.fromUnknown(env))),
          Layer.provideMerge(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))]))
        )
        yield* Effect.gen(function*() {
          const { forMember } = yield* PeerRpc.router("ping", group)
          yield* (yield* ClusterManager.ClusterManager).masterCall(({ id }) => forMember(id).Ping())
          yield* Effect.log("working")
        }).pipe(Effect.scoped, Effect.provide(layer))
        assert.includeMembers(lines, ["handling", "working"])
        assert.strictEqual(lines.includes("became master"), level === "info")
      }))
  }
})
