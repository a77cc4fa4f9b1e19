import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeMetadata from "../../../src/library/cluster/NodeMetadata.ts"
import * as NodeMeta from "../../../src/library/cluster/state/NodeMeta.ts"
import * as ClientAddress from "../../../src/node/upgrade/ClientAddress.ts"

const meta: NodeMeta.NodeMeta = {
  http: "10.0.0.1:40001",
  rpc: "10.0.0.1:40002",
  data: "10.0.0.1:40003",
  release: "2.0.0",
  eligible: false,
  tags: { zone: "a" }
}

/** Creates a node whose metadata also includes application data. */
const make = (host: string) => {
  const program = new TextEncoder().encode(JSON.stringify({ shop: 1, tags: meta.tags }))
  let announced = NodeMetadata.merge(NodeMeta.encode(meta) ?? assert.fail(), program)
  return {
    reachable: "10.0.0.1",
    gateway: {
      takeAddress: (descriptor: number) =>
        descriptor === 3
          ? Promise.resolve({ host, port: 8080, descriptor })
          : Promise.reject(new Error("the socket that was handed over is not for TCP"))
    },
    member: {
      updateMetadata: (change: (meta: Uint8Array) => Uint8Array) =>
        Effect.sync(() => {
          announced = change(announced)
        })
    },
    announced: (): unknown => JSON.parse(new TextDecoder().decode(announced)),
    decoded: () => NodeMeta.decode(announced)
  }
}

describe("ClientAddress", () => {
  it.effect("is advertised with the reachable host, preserving other metadata", () =>
    Effect.gen(function*() {
      for (const [host, http] of [["0.0.0.0", "10.0.0.1:8080"], ["10.0.0.9", "10.0.0.9:8080"]] as const) {
        const node = make(host)
        yield* ClientAddress.take(3, node)
        assert.deepStrictEqual(node.announced(), { shop: 1, ...meta, http })
        assert.deepStrictEqual(node.decoded(), { ...meta, http, level: 10 })
      }
    }))

  it.effect("stays unchanged and reports the cause if the socket is unusable", () =>
    Effect.gen(function*() {
      const node = make("0.0.0.0")
      const error = yield* Effect.flip(ClientAddress.take(7, node))
      assert.strictEqual(error.message, "the socket that was handed over is not for TCP")
      assert.deepStrictEqual(node.decoded(), { ...meta, level: 10 })
    }))
})
