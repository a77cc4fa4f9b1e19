import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as NodeMetadata from "../../../../src/library/cluster/NodeMetadata.ts"
import * as NodeMeta from "../../../../src/library/cluster/state/NodeMeta.ts"
import * as PeerMeta from "../../../../src/library/peers/PeerMeta.ts"

const meta: NodeMeta.NodeMeta = {
  http: "127.0.0.1:8080",
  rpc: "127.0.0.1:7000",
  data: "127.0.0.1:7001",
  release: "1.2.3",
  eligible: true,
  tags: { zone: "a" },

  level: 1
}

describe("NodeMeta", () => {
  it("round-trips", () => {
    const bytes = NodeMeta.encode(meta)
    assert.isDefined(bytes)
    assert.deepStrictEqual(NodeMeta.decode(bytes ?? new Uint8Array(0)), meta)
  })

  const json = (value: unknown) => new TextEncoder().encode(JSON.stringify(value))
  const { level: _, ...plain } = meta

  it("carries every level even when tags fill the last byte", () => {
    const full = { ...plain, tags: { zone: "a".repeat(1 + NodeMeta.maxBytes - json(plain).length) } }
    for (let level = 1; level <= 120; level++) {
      const bytes = NodeMeta.encode({ ...full, level }) ?? assert.fail()
      assert.lengthOf(bytes, NodeMeta.maxBytes)
      assert.deepStrictEqual(NodeMeta.decode(bytes), { ...full, level })
    }
  })

  it("finds no level in an older release's metadata, whatever its program adds", () => {
    for (const program of [{}, { level: 3 }, { data: "x", release: "y" }]) {
      assert.deepStrictEqual(NodeMeta.decode(json({ ...program, ...plain })), plain)
    }
  })

  it("keeps the level when the metadata is rewritten", () => {
    const bytes = NodeMeta.encode({ ...meta, level: 7 }) ?? assert.fail()
    const rewritten = [
      NodeMetadata.merge(bytes, json({ 1: 1, data: "x", level: "debug", tags: { a: "b" } })),
      NodeMetadata.update(bytes, { eligible: false, http: "h:1" }),
      PeerMeta.write(bytes, { tags: {} }) ?? assert.fail(),
      PeerMeta.write(bytes, { rpc: "h:2", serves: { a: "b" } }) ?? assert.fail()
    ]
    assert.deepStrictEqual(rewritten.map((one) => NodeMeta.decode(one)?.level), [7, 7, 7, 7])
  })

  it("rejects tags that exceed the size limit", () => {
    assert.isUndefined(NodeMeta.encode({ ...meta, tags: { long: "x".repeat(NodeMeta.maxBytes) } }))
  })

  it("decodes empty or foreign metadata as undefined", () => {
    assert.isUndefined(NodeMeta.decode(new Uint8Array(0)))
    assert.isUndefined(NodeMeta.decode(new TextEncoder().encode("{\"role\":\"db\"}")))
  })

  it.effect.prop(
    "never throws on arbitrary bytes",
    [Schema.Uint8Array],
    ([bytes]) => Effect.sync(() => void NodeMeta.decode(bytes))
  )
})
