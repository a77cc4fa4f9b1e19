import { assert, describe, it } from "@effect/vitest"
import * as Manifest from "../../../src/functions/Manifest.ts"
import * as Link from "../../../src/functions/protocol/Link.ts"
import { idleLoad } from "../../gateway/Fakes.ts"

const manifest: Link.Version = {
  name: Manifest.FunctionName.make("hello"),
  version: "1".repeat(64),
  bundle: "b".repeat(64),
  size: 1,
  limits: Manifest.defaults,
  env: { A: "1" },
  createdAt: 0
}
const body = new Uint8Array([1, 2, 3])

/** One sample per message type. The compiler checks that none is missing. */
const toControl: { readonly [Tag in Link.ToControl["_tag"]]: Link.ToControl & { readonly _tag: Tag } } = {
  Task: { _tag: "Task", task: 1, body: { _tag: "Output", stream: "stdout", data: new Uint8Array([1]) } },
  Measured: { _tag: "Measured", load: idleLoad },
  Locate: { _tag: "Locate", id: 1, version: "v", lease: true },
  Resolve: { _tag: "Resolve", id: 2, name: "hello", ref: undefined },
  Bundle: { _tag: "Bundle", id: 3, digest: "b" },
  Repair: { _tag: "Repair", id: 5, digest: "b" },
  Started: { _tag: "Started", version: "v" },
  Stopped: { _tag: "Stopped", version: "v" },
  Evicted: { _tag: "Evicted", name: "hello", version: "v" },
  Crashed: { _tag: "Crashed", name: "hello", reason: "crashed" },
  LeaseRenew: { _tag: "LeaseRenew", version: "v" },
  LeaseEnd: { _tag: "LeaseEnd", version: "v" },
  Admin: { _tag: "Admin", id: 4, method: "POST", path: "/system/functions", query: "", body, callId: "c" },
  Taken: { _tag: "Taken", question: 4, bytes: 3 },
  Gone: { _tag: "Gone", question: 4 },
  Follows: { _tag: "Follows", piece: 1 },
  Tried: {
    _tag: "Tried",
    trial: 1,
    outcome: { _tag: "NotStarted", reason: "crashed", message: "m", lines: ["l"], tookMs: 1 }
  },
  Counted: { _tag: "Counted", tallies: [{ name: "hello", errors: 1, first: 3, counts: [2] }] },
  Jobs: { _tag: "Jobs", items: [{ _tag: "Delivered", ticket: 1, outcome: { _tag: "Dead", message: "m" } }] },
  Drained: { _tag: "Drained" }
}
const toGateway: { readonly [Tag in Link.ToGateway["_tag"]]: Link.ToGateway & { readonly _tag: Tag } } = {
  Jobs: { _tag: "Jobs", items: [{ _tag: "Offered", ticket: 1, refusal: undefined }] },
  Task: { _tag: "Task", task: 1, body: { _tag: "Stop" } },
  Measure: { _tag: "Measure" },
  Reserve: { _tag: "Reserve", reserved: [["hello", 1]] },
  View: {
    _tag: "View",
    self: "a",
    bootId: 1,
    role: "master",
    epoch: 1,
    members: [{ id: "a", bootId: 1, status: "alive", data: "127.0.0.1:1" }]
  },
  Catalog: {
    _tag: "Catalog",
    functions: [{ name: "hello", aliases: { live: "v" }, manifests: [manifest] }],
    removed: ["x"],
    whole: true,
    piece: 1
  },
  Located: { _tag: "Located", id: 1, nodes: [{ id: "a", bootId: 1 }], lease: "none" },
  Resolved: { _tag: "Resolved", id: 2, manifest, unavailable: false },
  Bundled: { _tag: "Bundled", id: 3, path: undefined, message: "gone" },
  Repaired: { _tag: "Repaired", id: 5, repaired: true },
  AdminReply: { _tag: "AdminReply", id: 4, status: 200, contentType: "text/plain", body },
  AdminPart: { _tag: "AdminPart", id: 4, body },
  AdminEnd: { _tag: "AdminEnd", id: 4, whole: true },
  Try: { _tag: "Try", trial: 1, manifest },
  TryEnd: { _tag: "TryEnd", trial: 1, live: true },
  Draining: { _tag: "Draining" }
}

describe("Link", () => {
  it("uses only messages that survive structured cloning", () => {
    for (const message of [...Object.values(toControl), ...Object.values(toGateway)]) {
      assert.deepStrictEqual<unknown>(structuredClone(message), message)
    }
  })

  it("delivers in order, including messages posted before a receiver was set", () => {
    const { control, gateway } = Link.pair()
    const seen: Array<string> = []
    gateway.post(toControl.Started)
    gateway.post(toControl.Stopped)
    control.onMessage((message) => seen.push(message._tag))
    gateway.post(toControl.Drained)
    assert.deepStrictEqual(seen, ["Started", "Stopped", "Drained"])
  })

  it("bounds its buffer while there is no receiver", () => {
    const { control, gateway } = Link.pair()
    for (let at = 0; at < Link.maxHeld + 10; at++) gateway.post({ _tag: "Started", version: String(at) })
    const seen: Array<Link.ToControl> = []
    control.onMessage((message) => seen.push(message))
    assert.strictEqual(seen.length, Link.maxHeld)
    assert.deepStrictEqual(seen[0], { _tag: "Started", version: "10" })
  })
})
