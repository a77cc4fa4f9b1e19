import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as NodeMeta from "../../src/library/cluster/state/NodeMeta.ts"
import { Membership } from "../../src/library/membership/Membership.ts"
import { formatAddress, Transport } from "../../src/library/membership/Transport.ts"
import * as Node from "../../src/node/Node.ts"
import type { NodeConfig } from "../../src/platform/config/NodeConfig.ts"
import { GatewayThread } from "../../src/runtime/gateway/GatewayThread.ts"
import * as GatewayWorker from "../../src/runtime/gateway/GatewayWorker.ts"

const free = { host: "127.0.0.1", port: 0 }

const configOf = (dataDir: string): NodeConfig => ({
  name: "a",
  bind: free,
  http: free,
  rpc: free,
  data: free,
  join: [],
  dataDir,
  profile: "local",
  tags: {},
  release: "test",
  label: "test",
  spares: 0,
  lingerMs: 0
})

const folder = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(tmpdir(), "shoal-node-"))),
  (made) => Effect.sync(() => Fs.rmSync(made, { recursive: true, force: true }))
)

const bytes = (value: unknown) => new TextEncoder().encode(typeof value === "string" ? value : JSON.stringify(value))

describe("Node", () => {
  it.live("starts with few settings, and keeps its role whatever metadata its program sets", () =>
    Effect.gen(function*() {
      const layer = Node.layer({
        name: "n1",
        bind: "localhost:0",
        http: "127.0.0.1:0",
        dataDir: yield* folder,
        tags: { zone: "eu" },
        spares: 0,
        lingerMs: 0
      })
      yield* Effect.gen(function*() {
        const { addresses } = yield* Node.Node
        const { self, setMetadata } = yield* Membership
        assert.strictEqual(addresses.gossip.host, "127.0.0.1")
        assert.isDefined(yield* Transport)
        const meta = Effect.map(self, (member) => NodeMeta.decode(member.meta))
        const before = yield* meta
        assert.deepInclude(before, { http: formatAddress(addresses.http), tags: { zone: "eu" }, release: "0" })
        const changed = before && { ...before, tags: { zone: "us" } }
        yield* setMetadata(bytes({ tags: { zone: "us" }, http: "elsewhere", load: 3 }))
        assert.deepStrictEqual(yield* meta, changed)
        assert.include(new TextDecoder().decode((yield* self).meta), `"load":3`)
        for (const wrong of ["release 2", { tags: "none" }]) yield* setMetadata(bytes(wrong))
        assert.deepStrictEqual(yield* meta, changed)
      }).pipe(Effect.provide(layer))
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

  it.live("fails with the cause when its gateway crashes", () =>
    Effect.gen(function*() {
      const thread = new GatewayThread(
        GatewayWorker.start(new URL("../runtime/gateway/BreakingMain.ts", import.meta.url))
      )
      const error = yield* Effect.flip(Node.run(configOf(yield* folder), () => {}, { thread }))
      assert.strictEqual(error.reason, "stopped")
      assert.strictEqual(error.message, "the gateway stopped unexpectedly: Error: broken on purpose")
    }).pipe(Effect.scoped))
})
