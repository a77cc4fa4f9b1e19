import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as DispatchState from "../../../../src/runtime/gateway/dispatch/DispatchState.ts"

const node = (id: string) => ({ id, bootId: 1 })

const routing = (
  local: DispatchState.Local,
  nodes: ReadonlyArray<string> = [],
  others: ReadonlyArray<string> = [],
  canaries: ReadonlyArray<string> = []
): DispatchState.RoutingView => ({
  local: () => local,
  pick: (tried) => nodes.filter((id) => !tried.includes(id)).map(node)[0],
  pickAny: (tried) => others.filter((id) => !tried.includes(id)).map(node)[0],
  warmCanary: () => undefined,
  coldCanary: (tried) => canaries.filter((id) => !tried.includes(id)).map(node)[0]
})

const entry = (method = "POST") => DispatchState.make({ entry: true, method })
const handedOver = () => DispatchState.make({ entry: false, method: "POST" })
const begin = DispatchState.begin(false)
const tag = (action: DispatchState.Action) => action._tag

describe("DispatchState", () => {
  it("runs a call on a warm local instance without a lookup", () => {
    assert.deepStrictEqual(DispatchState.step(entry(), begin, routing("ready", ["b"])), { _tag: "Run" })
  })

  it("queues a call while a local instance is starting", () => {
    assert.strictEqual(tag(DispatchState.step(entry(), begin, routing("starting", ["b"]))), "Join")
    assert.strictEqual(tag(DispatchState.step(entry(), begin, routing("grow", ["b"]))), "Join")
  })

  it("forwards to a warm peer when the local node is cold or full", () => {
    const forward = { _tag: "Forward", node: node("b"), starts: false } as const
    assert.deepStrictEqual(DispatchState.step(entry(), begin, routing("none", ["b"])), forward)
    assert.deepStrictEqual(DispatchState.step(entry(), begin, routing("full", ["b"])), forward)
  })

  it("asks for a lease only when it could start the version itself", () => {
    assert.deepStrictEqual(DispatchState.step(entry(), begin, routing("none")), { _tag: "Locate", lease: true })
    assert.deepStrictEqual(DispatchState.step(entry(), begin, routing("full")), { _tag: "Locate", lease: false })
  })

  it("waits for another node's lease, and starts locally with a lease or as a last resort", () => {
    const located = (lease: "granted" | "wait" | "none", local: DispatchState.Local = "none") => {
      const call = entry()
      DispatchState.step(call, begin, routing("none"))
      return tag(DispatchState.step(call, { _tag: "Located", lease }, routing(local)))
    }
    assert.strictEqual(located("granted"), "Start")
    assert.strictEqual(located("wait"), "Wait")
    assert.strictEqual(located("none"), "Start")
    assert.strictEqual(located("granted", "ready"), "Run")
    assert.strictEqual(located("granted", "starting"), "Join")
    assert.strictEqual(located("none", "full"), "Fail")
  })

  it("forwards to the lease holder and waits if it is not ready", () => {
    const call = entry()
    DispatchState.step(call, begin, routing("none"))
    assert.strictEqual(
      tag(DispatchState.step(call, { _tag: "Located", lease: "wait" }, routing("none", ["b"]))),
      "Forward"
    )
    const refused = { _tag: "Refused", node: "b", refusal: "not-warm", replayable: true } as const
    assert.strictEqual(tag(DispatchState.step(call, refused, routing("none"))), "Locate")
    assert.strictEqual(
      tag(DispatchState.step(call, { _tag: "Located", lease: "wait" }, routing("none", ["b"]))),
      "Wait"
    )
    assert.strictEqual(
      tag(DispatchState.step(call, { _tag: "Located", lease: "wait" }, routing("none", ["b"]))),
      "Forward"
    )
  })

  it("never starts a version while another node holds the lease", () => {
    const call = entry()
    let action = DispatchState.step(call, begin, routing("none"))
    for (let i = 0; i < 100; i++) {
      switch (action._tag) {
        case "Locate":
        case "Wait":
          action = DispatchState.step(call, { _tag: "Located", lease: "wait" }, routing("none", ["b"]))
          break
        case "Forward": {
          const refused = { _tag: "Refused", node: "b", refusal: "not-warm", replayable: true } as const
          action = DispatchState.step(call, refused, routing("none"))
          break
        }
        default:
          assert.fail(`${action._tag} in step ${i}`)
      }
    }
    assert.strictEqual(
      tag(DispatchState.step(call, { _tag: "Located", lease: "none" }, routing("none", ["b"]))),
      "Forward"
    )
  })

  it("starts locally after repeated stale routes", () => {
    const call = entry()
    let action = DispatchState.step(call, begin, routing("none"))
    let steps = 0
    while (action._tag !== "Start" && steps++ < 50) {
      const refused = { _tag: "Refused", node: "b", refusal: "not-warm", replayable: true } as const
      action = action._tag === "Forward"
        ? DispatchState.step(call, refused, routing("none"))
        : DispatchState.step(call, { _tag: "Located", lease: "none" }, routing("none", ["b"]))
    }
    assert.strictEqual(action._tag, "Start")
  })

  it("never forwards a peer's call", () => {
    const table: ReadonlyArray<[DispatchState.Local, string]> = [
      ["ready", "Run"],
      ["starting", "Join"],
      ["grow", "Join"],
      ["full", "Refuse"],
      ["stuck", "Refuse"],
      ["none", "Refuse"],
      ["failing", "Refuse"]
    ]
    for (const [local, expected] of table) {
      assert.strictEqual(tag(DispatchState.step(handedOver(), begin, routing(local, ["c"]))), expected, local)
    }
  })

  it("refuses peer calls while draining but still serves clients", () => {
    const draining = DispatchState.begin(true)
    assert.deepStrictEqual(DispatchState.step(handedOver(), draining, routing("ready")), {
      _tag: "Refuse",
      refusal: "draining"
    })
    assert.strictEqual(tag(DispatchState.step(entry(), draining, routing("ready"))), "Run")
  })

  it("runs a call itself when every warm node is busy", () => {
    const call = entry()
    DispatchState.step(call, begin, routing("none", ["b", "c"]))
    const busy = (id: string) => ({ _tag: "Refused", node: id, refusal: "busy", replayable: true }) as const
    assert.deepStrictEqual(DispatchState.step(call, busy("b"), routing("none", ["b", "c"])), {
      _tag: "Forward",
      node: node("c"),
      starts: false
    })
    assert.strictEqual(tag(DispatchState.step(call, busy("c"), routing("none", ["b", "c"]))), "Start")
  })

  it("asks peers to start a version when at capacity, and fails if none can", () => {
    const call = entry()
    DispatchState.step(call, begin, routing("none"))
    DispatchState.step(call, { _tag: "Located", lease: "granted" }, routing("none"))
    const full = routing("none", [], ["b", "c"])
    const lent = (id: string) => ({ _tag: "Forward", node: node(id), starts: true }) as const
    assert.deepStrictEqual(DispatchState.step(call, { _tag: "NoRoom", replayable: true }, full), lent("b"))
    const refused = { _tag: "Refused", refusal: "not-warm", replayable: true } as const
    assert.deepStrictEqual(DispatchState.step(call, { ...refused, node: "b" }, full), lent("c"))
    const given = DispatchState.step(call, { ...refused, node: "c" }, full)
    assert.deepStrictEqual(given, { _tag: "Fail", reason: "no-capacity" })
    const sent = DispatchState.step(entry(), { _tag: "NoRoom", replayable: false }, full)
    assert.deepStrictEqual(sent, { _tag: "Fail", reason: "no-capacity" })
  })

  it("looks for a warm peer, then any peer, when the executor is broken", () => {
    const call = entry()
    const unable = routing("unable", [], ["b"])
    assert.deepStrictEqual(DispatchState.step(call, begin, unable), { _tag: "Locate", lease: false })
    const located = DispatchState.step(call, { _tag: "Located", lease: "none" }, unable)
    assert.deepStrictEqual(located, { _tag: "Forward", node: node("b"), starts: true })
  })

  it("cold starts for a peer only on request", () => {
    assert.strictEqual(tag(DispatchState.step(handedOver(), begin, routing("none"))), "Refuse")
    const lent = DispatchState.make({ entry: false, method: "POST", starts: true })
    assert.strictEqual(tag(DispatchState.step(lent, begin, routing("none"))), "Join")
    const full = DispatchState.step(lent, { _tag: "NoRoom", replayable: true }, routing("none", [], ["c"]))
    assert.deepStrictEqual(full, { _tag: "Refuse", refusal: "busy" })
  })

  it("returns 429 when all nodes are full", () => {
    const call = entry()
    DispatchState.step(call, begin, routing("full", ["b"]))
    const busy = { _tag: "Refused", node: "b", refusal: "busy", replayable: true } as const
    assert.deepStrictEqual(DispatchState.step(call, busy, routing("full", ["b"])), {
      _tag: "Fail",
      reason: "concurrency"
    })
  })

  it("queues for a blocked instance when no peer has capacity", () => {
    const call = entry()
    const busy = (id: string) => ({ _tag: "Refused", node: id, refusal: "busy", replayable: true }) as const
    assert.strictEqual(tag(DispatchState.step(call, begin, routing("stuck", ["b"]))), "Forward")
    assert.strictEqual(tag(DispatchState.step(call, busy("b"), routing("stuck", ["b"]))), "Join")
    const alone = entry()
    assert.deepStrictEqual(DispatchState.step(alone, begin, routing("stuck")), { _tag: "Locate", lease: false })
    assert.strictEqual(tag(DispatchState.step(alone, { _tag: "Located", lease: "none" }, routing("stuck"))), "Join")
  })

  it("retries a call that may have started only if it is idempotent", () => {
    const lost = (method: string, sent: boolean, replayable = true) => {
      const call = entry(method)
      DispatchState.step(call, begin, routing("none", ["b", "c"]))
      return DispatchState.step(call, { _tag: "PeerLost", node: "b", sent, replayable }, routing("none", ["b", "c"]))
    }
    assert.strictEqual(tag(lost("POST", false)), "Forward")
    assert.strictEqual(tag(lost("GET", true)), "Forward")
    assert.deepStrictEqual(lost("POST", true), { _tag: "Fail", reason: "peer-lost" })
    assert.deepStrictEqual(lost("GET", true, false), { _tag: "Fail", reason: "peer-lost" })
  })

  it("retries a limited number of times after losing an instance", () => {
    const call = entry()
    DispatchState.step(call, begin, routing("starting"))
    const gone = { _tag: "InstanceLost", replayable: true } as const
    assert.strictEqual(tag(DispatchState.step(call, gone, routing("starting"))), "Join")
    assert.strictEqual(tag(DispatchState.step(call, gone, routing("starting"))), "Join")
    assert.deepStrictEqual(DispatchState.step(call, gone, routing("starting")), { _tag: "Fail", reason: "crashed" })
  })

  it("detects loops by hops, depth and path", () => {
    const fine = { self: "a", hops: 1, depth: 0, path: ["b"] }
    assert.isUndefined(DispatchState.detectLoop(fine))
    assert.isUndefined(DispatchState.detectLoop({ ...fine, hops: 2, depth: 16 }))
    assert.strictEqual(DispatchState.detectLoop({ ...fine, hops: 3 }), "loop")
    assert.strictEqual(DispatchState.detectLoop({ ...fine, depth: 17 }), "loop")
    assert.strictEqual(DispatchState.detectLoop({ ...fine, path: ["b", "a"] }), "loop")
  })

  const local = Schema.Literals(["ready", "starting", "grow", "full", "stuck", "none", "failing"])
  const Answers = Schema.Array(Schema.Struct({
    local,
    lease: Schema.Literals(["granted", "none"]),
    refusal: Schema.Literals(["busy", "not-warm", "draining", "failing"]),
    lost: Schema.Boolean
  }))

  it("sends the calls of a rollback to cold canary nodes, and falls back to normal routing", () => {
    const call = DispatchState.make({ entry: true, method: "POST", wantsCanary: true, canaries: { isExclusive: true } })
    const surroundings = routing("ready", ["b"], [], ["x", "y", "z"])
    const ahead = (id: string): DispatchState.Action => ({ _tag: "Forward", node: node(id), starts: true })
    assert.deepStrictEqual(DispatchState.step(call, begin, surroundings), ahead("x"))
    const failing = { _tag: "Refused", node: "x", refusal: "failing", replayable: true } as const
    assert.deepStrictEqual(DispatchState.step(call, failing, surroundings), ahead("y"))
    const lost = { _tag: "PeerLost", node: "y", sent: false, replayable: true } as const
    assert.deepStrictEqual(DispatchState.step(call, lost, surroundings), { _tag: "Run" })
  })

  it("does not run a call twice when a canary fails", () => {
    const call = DispatchState.make({ entry: true, method: "POST", wantsCanary: true })
    const surroundings = routing("ready", [], [], ["x", "y"])
    DispatchState.step(call, begin, surroundings)
    const lost = { _tag: "PeerLost", node: "x", sent: true, replayable: true } as const
    assert.deepStrictEqual(DispatchState.step(call, lost, surroundings), { _tag: "Fail", reason: "peer-lost" })
  })

  it.prop("bounds forwards and lookups unless another node is starting the version", [
    Answers,
    Schema.Boolean
  ], ([answers, wantsCanary]) => {
    const call = DispatchState.make({ entry: true, method: "GET", wantsCanary })
    let forwards = 0
    let lookups = 0
    let now: DispatchState.Local = "none"
    const surroundings: DispatchState.RoutingView = {
      local: () => now,
      pick: (tried) => ["b", "c", "d", "e", "f", "g"].filter((id) => !tried.includes(id)).map(node)[0],
      pickAny: (tried) => ["b", "c", "d", "e", "f", "g", "h"].filter((id) => !tried.includes(id)).map(node)[0],
      warmCanary: (tried) => tried.includes("x") ? undefined : node("x"),
      coldCanary: (tried) => ["x", "y", "z"].filter((id) => !tried.includes(id)).map(node)[0]
    }
    let action = DispatchState.step(call, begin, surroundings)
    for (const answer of answers) {
      now = answer.local
      if (action._tag === "Forward") {
        forwards++
        const { id } = action.node
        action = answer.lost
          ? DispatchState.step(call, { _tag: "PeerLost", node: id, sent: true, replayable: true }, surroundings)
          : DispatchState.step(
            call,
            { _tag: "Refused", node: id, refusal: answer.refusal, replayable: true },
            surroundings
          )
      } else if (action._tag === "Locate") {
        lookups++
        action = DispatchState.step(call, { _tag: "Located", lease: answer.lease }, surroundings)
      } else break
    }
    assert.isAtMost(forwards, DispatchState.maxForwards + (wantsCanary ? DispatchState.maxCanaryAttempts : 0))
    assert.isAtMost(lookups, DispatchState.maxLookups)
  })
})
