/** The whole control plane as pure state machines under faults: R1 and R2 are checked at every step, agreement and R5
 * after the faults end, and each checker is proven by a mutant that it catches. */
import { assert, describe, it } from "@effect/vitest"
import * as Reign from "../../../../src/library/cluster/election/Reign.ts"
import * as PeerCalls from "../../../../src/library/cluster/PeerCalls.ts"
import * as RoutingTable from "../../../../src/library/cluster/routing/RoutingTable.ts"
import type { Output } from "../../../../src/library/cluster/state/ClusterMessage.ts"
import * as ClusterState from "../../../../src/library/cluster/state/ClusterState.ts"
import type { SimOptions } from "../ControlNode.ts"
import { ControlSim } from "../ControlSim.ts"

const names = (n: number): Array<string> => Array.from({ length: n }, (_, i) => `n${i + 1}`)

const startAll = (sim: ControlSim, n: number): Array<string> => {
  const ids = names(n)
  for (const id of ids) {
    sim.start(id)
    sim.runFor(20 + sim.draw() * 100)
  }
  sim.runFor(2000)
  return ids
}

/** Returns the peers whose connections a node warms up. */
const greeted = (sim: ControlSim, id: string): ReadonlyArray<string> => {
  const { state } = sim.node(id)
  const out: Array<Output> = []
  ClusterState.step(state, { _tag: "TimerFired", now: Math.max(sim.now, state.election.greetings.nextAt) }, out)
  return out.flatMap((output) => output._tag === "Greet" ? output.to.map((run) => run.id) : [])
}

/** Injects and heals a random fault, half the time during a handover. */
const fault = (sim: ControlSim, ids: ReadonlyArray<string>): string => {
  const up = sim.running().map((node): string => node.id)
  const master = sim.commonReign()?.id
  const random = up[Math.floor(sim.draw() * up.length)] ?? "n1"
  const target = master !== undefined && up.includes(master) && sim.draw() < 0.5 ? master : random
  const others = ids.filter((id) => id !== target)
  if (master !== undefined && sim.draw() < 0.5) {
    sim.handover(master, others[Math.floor(sim.draw() * others.length)] ?? master)
    sim.runFor(sim.draw() * 80)
  }
  const kind = Math.floor(sim.draw() * 4)
  if (kind === 0) {
    sim.kill(target)
    sim.runFor(sim.draw() * 6000)
    sim.start(target, { joining: true })
    return `kill ${target}`
  }
  if (kind === 1) {
    const side = ids.filter(() => sim.draw() < 0.5)
    sim.partition(side, ids.filter((id) => !side.includes(id)))
    sim.runFor(sim.draw() * 20_000)
    sim.heal()
    return `partition ${side}`
  }
  if (kind === 2) {
    sim.partition([target], others)
    sim.runFor(sim.draw() * 20_000)
    sim.heal()
    return `isolate ${target}`
  }
  sim.pause(target)
  sim.runFor(sim.draw() * 10_000)
  sim.resume(target)
  return `pause ${target}`
}

/** Runs faults and registrations, lets the cluster settle, and returns any violations. */
const chaos = (seed: number, options: Partial<SimOptions> = {}): ReadonlyArray<string> => {
  const sim = new ControlSim({ seed, latency: [0.2, 20], loss: 0.05, ...options })
  const ids = startAll(sim, 3 + Math.floor(sim.draw() * 5))
  for (let round = 0; round < 5; round++) {
    for (const node of sim.running()) sim.register(node.id, `f${round}-${node.id}`)
    fault(sim, ids)
    for (const node of sim.running()) sim.register(node.id, `f${round}-${node.id}`, sim.draw() < 0.5)
    sim.runFor(sim.draw() * 3000)
  }
  sim.runFor(15_000)
  const wrong = [...sim.violations]
  const master = sim.master()
  if (master === undefined) wrong.push("agreement: no single master")
  if (!sim.tablesAreEqual()) wrong.push("R5: tables differ")
  for (const node of sim.running()) {
    for (const entry of node.state.registrations.own.values()) {
      const known = master !== undefined &&
        RoutingTable.live(master.state.replica.table, entry.version).some((e) =>
          e.node === node.id && e.bootId === node.bootId
        )
      if (known !== entry.live) {
        wrong.push(`routes: the master is wrong about ${entry.version}`)
      }
    }
  }
  return wrong
}

describe("the control plane under random faults", () => {
  it("keeps R1 and R2 at every step, and agrees on one master and equal tables after the faults", () => {
    for (let seed = 1; seed <= 40; seed++) assert.deepStrictEqual(chaos(seed), [], `seed ${seed}`)
  })

  it("is deterministic for a given seed", () => {
    const trace = () => {
      const sim = new ControlSim({ seed: 5, latency: [0.2, 20], loss: 0.05 })
      const ids = startAll(sim, 5)
      for (let i = 0; i < 3; i++) fault(sim, ids)
      return sim.log
    }
    const first = trace()
    assert.isAbove(first.length, 5)
    assert.deepStrictEqual(trace(), first)
  })
})

describe("the checkers", () => {
  const caughtBy = (options: Partial<SimOptions>, what: RegExp): boolean => {
    for (let seed = 1; seed <= 100; seed++) if (chaos(seed, options).some((wrong) => what.test(wrong))) return true
    return false
  }

  it("R1 catches a replica that applies changes from any sender", () => {
    assert.isTrue(caughtBy({
      mutate: (input, { state }) => {
        const { applied, follow } = state.replica
        if (input._tag !== "DeltaReceived" || follow === undefined || state.election.reign === undefined) return input
        const delta = { ...input.delta, reign: state.election.reign, sequence: (applied ?? 0) + 1 }
        return { ...input, from: follow, delta }
      }
    }, /^R1/))
  })

  it("R2 catches a node that accepts every reign", () => {
    assert.isTrue(caughtBy({
      mutate: (input, { state }) => {
        const { election } = state
        if ("reign" in input && input.reign !== undefined && Reign.isLower(input.reign, election.reign)) {
          election.reign = undefined
        }
        return input
      }
    }, /^R2/))
  })

  it("R6 catches a node that loses track of the highest epoch", () => {
    assert.isTrue(caughtBy({
      mutate: (input, { state }) => {
        state.election.epochs.highest = 0
        return input
      }
    }, /^R6/))
  })

  it("R2 catches a node that forgets its epoch floor at a restart", () => {
    const claims = (forgetful: boolean) => {
      const sim = new ControlSim({ seed: 1, forgetful })
      startAll(sim, 3)
      sim.kill("n1")
      sim.runFor(1000)
      assert.strictEqual(sim.commonReign()?.id, "n2")
      for (const id of ["n2", "n3"]) sim.kill(id)
      sim.start("n2", { joining: false })
      sim.runFor(1000)
      assert.strictEqual(sim.node("n2").state.role, "master")
      return sim.violations
    }
    assert.deepStrictEqual(claims(false), [])
    assert.match(claims(true)[0] ?? "", /^R2/)
  })

  it("R5 catches a replica that loses a change and does not compare digests", () => {
    assert.isTrue(caughtBy({
      mutate: (input) =>
        input._tag === "DeltaReceived"
          ? { ...input, delta: { ...input.delta, entries: input.delta.entries.slice(1), size: -1 } }
          : input
    }, /^R5/))
  })

  it("agreement catches nodes that accept a plain claim while their master is reachable", () => {
    // the returning node's claim then deposes the master
    let deposed = 0
    for (let seed = 1; seed <= 20; seed++) {
      if (
        masterAfterReturn(seed, 5, "n5", (input) =>
          input._tag === "ReignHeard" && input.reign.kind === "plain"
            ? { ...input, reign: { ...input.reign, kind: "witnessed" } }
            : input) !== "n1"
      ) deposed++
    }
    assert.isAbove(deposed, 0)
  })
})

/** Returns the master after one node rejoins from a 20 s partition. */
const masterAfterReturn = (
  seed: number,
  n: number,
  isolated: string,
  mutate?: SimOptions["mutate"]
): string | undefined => {
  const sim = new ControlSim({ seed, latency: [0.2, 5], loss: 0.01, ...(mutate === undefined ? {} : { mutate }) })
  const ids = startAll(sim, n)
  sim.partition([isolated], ids.filter((id) => id !== isolated))
  sim.runFor(20_000)
  const claimed = sim.node(isolated).state.role === "master"
  assert.isTrue(claimed, "availability first: the isolated node serves on its own")
  sim.heal()
  sim.runFor(10_000)
  assert.deepStrictEqual(sim.violations.filter((violation) => mutate === undefined || violation === ""), [])
  return sim.master()?.id
}

describe("succession", () => {
  it("elects the highest-ranked witness within 30 ms of a master crash", () => {
    for (const n of [3, 5, 7, 10]) {
      const sim = new ControlSim({ seed: n })
      startAll(sim, n)
      assert.strictEqual(sim.master()?.id, "n1")
      const from = sim.now
      sim.kill("n1")
      assert.isTrue(sim.runUntil(() => sim.master() !== undefined, 10_000))
      assert.isBelow(sim.now - from, 30, `${n} nodes`)
      assert.strictEqual(sim.commonReign()?.id, "n2")
      assert.strictEqual(sim.commonReign()?.kind, "witnessed")
      assert.deepStrictEqual(sim.violations, [])
    }
  })

  it("logs why a role changed", () => {
    const sim = new ControlSim({ seed: 3 })
    startAll(sim, 5)
    const reasons = () =>
      sim.log.filter((line) => line.includes("role changed")).map((line) => /"reason":"([^"]*)"/.exec(line)?.[1])
    assert.include(reasons(), "the reign changed")
    const before = reasons().length
    sim.kill("n2")
    sim.runFor(10_000)
    assert.strictEqual(sim.commonReign()?.epoch, 1)
    assert.deepStrictEqual(reasons().slice(before), ["the members changed"])
  })

  it("fails over without a disk write by reserving the next epoch", () => {
    const sim = new ControlSim({ seed: 1 })
    startAll(sim, 5)
    sim.diskMillis = 10_000
    sim.kill("n1")
    assert.isTrue(sim.runUntil(() => sim.node("n5").state.election.reign?.id === "n2", 100))
  })

  it("replaces a master that fell silent for 900 ms, and not before", () => {
    const sim = new ControlSim({ seed: 2 })
    const ids = startAll(sim, 5)
    sim.partition(["n1"], ids.slice(1))
    const from = sim.now
    assert.isTrue(sim.runUntil(() => sim.node("n5").state.election.reign?.id === "n2", 10_000))
    assert.isAtLeast(sim.now - from, 700)
    assert.isAtMost(sim.now - from, 1000)
  })

  it("lets a lone witness claim only after a refused connection", () => {
    const killed = new ControlSim({ seed: 3 })
    startAll(killed, 2)
    killed.kill("n1")
    assert.isTrue(killed.runUntil(() => killed.node("n2").state.role === "master", 100))
    const silent = new ControlSim({ seed: 3 })
    startAll(silent, 2)
    silent.partition(["n1"], ["n2"])
    silent.runFor(4000)
    assert.strictEqual(silent.node("n2").state.role, "replica")
    silent.runFor(6000)
    assert.strictEqual(silent.node("n2").state.role, "master")
    assert.strictEqual(silent.node("n2").state.election.reign?.kind, "plain")
  })

  it("skips ineligible members", () => {
    const sim = new ControlSim({ seed: 4 })
    sim.start("n1")
    sim.runFor(100)
    sim.start("n2", { eligible: false })
    sim.runFor(100)
    sim.start("n3")
    sim.start("n4")
    sim.runFor(2000)
    sim.kill("n1")
    sim.runFor(1000)
    assert.strictEqual(sim.master()?.id, "n3")
  })

  it("falls back to gossip's verdict when the witnesses died with the master", () => {
    const sim = new ControlSim({ seed: 6 })
    startAll(sim, 5)
    for (const id of ["n1", "n2", "n3"]) sim.kill(id)
    sim.runFor(3000)
    assert.isUndefined(sim.master())
    assert.isTrue(sim.runUntil(() => sim.master()?.id === "n4", 10_000))
    assert.strictEqual(sim.commonReign()?.kind, "plain")
  })

  it("keeps connections open among the witnesses, and between the likely successor and other nodes", () => {
    const sim = new ControlSim({ seed: 14 })
    startAll(sim, 9)
    const master = sim.master()?.id ?? ""
    const ids = Array.from({ length: 9 }, (_, i) => `n${i + 1}`)
    const witnesses = sim.node("n9").state.election.witnessing.ids
    assert.lengthOf(witnesses, 3)
    for (const id of ids) {
      const to = id === master ? [] : ids.filter((other) => other !== id && other !== master)
      const isWitness = witnesses.some((witness) => witness === id)
      assert.sameMembers(
        [...greeted(sim, id)],
        to.filter((other) => id === "n2" || other === "n2" || (isWitness && witnesses.some((one) => one === other)))
      )
    }
  })

  it("connects to a new member within a second", () => {
    const sim = new ControlSim({ seed: 14 })
    startAll(sim, 5)
    const [witness = ""] = sim.node("n5").state.election.witnessing.ids
    assert.isAbove(sim.node(witness).state.election.greetings.nextAt, sim.now + 10_000)
    sim.start("n6")
    sim.runFor(500)
    assert.isAtMost(sim.node(witness).state.election.greetings.nextAt, sim.now + 1000)
    assert.deepStrictEqual(greeted(sim, witness), ["n6"])
  })

  it("never supports a warm-up claim, even in the first reign or without a master", () => {
    const sim = new ControlSim({ seed: 13 })
    startAll(sim, 3)
    const { state } = sim.node("n3")
    assert.strictEqual(state.election.reign?.epoch, 1)
    sim.partition(["n1"], ["n3"])
    sim.runFor(1500)
    const out: Array<Output> = []
    const from = sim.node("n2").state.self
    const claim = PeerCalls.greeting(from)
    const supported = state.election.epochs.vote
    assert.isTrue(Reign.isValid(claim))
    ClusterState.step(state, { _tag: "SupportAsked", now: sim.now, ask: 1, from, claim }, out)
    const reply = out.find((output) => output._tag === "Reply")
    assert.deepStrictEqual(reply?.answer, { _tag: "Supported", support: "refused", reign: state.election.reign })
    assert.strictEqual(state.election.epochs.vote, supported)
  })

  it("skips the support round given recent advance votes for the epoch", () => {
    const cases = [
      { vote: 2, after: 0, asks: false },
      { vote: 2, after: 400, asks: true },
      { vote: 1, after: 0, asks: true },
      { vote: undefined, after: 0, asks: true }
    ]
    for (const { after, asks, vote } of cases) {
      const sim = new ControlSim({ seed: 14 })
      startAll(sim, 5)
      const { state } = sim.node("n2")
      const { reign, witnessing: { watch } } = state.election
      if (reign === undefined || watch === undefined) throw new Error("it watches nobody")
      const out: Array<Output> = []
      for (const id of ["n3", "n4"]) {
        const from = sim.node(id).state.self
        ClusterState.step(state, { _tag: "VerdictReceived", now: sim.now, from, reign, lost: true, vote }, out)
      }
      // Use steps short enough not to trigger pause detection.
      for (let now = sim.now; now <= sim.now + after; now += 100) {
        ClusterState.step(state, { _tag: "TimerFired", now }, out)
      }
      const now = sim.now + after
      ClusterState.step(state, { _tag: "WatchEnded", now, target: watch.target, refused: true }, out)
      assert.strictEqual(out.some((output) => output._tag === "AskSupport"), asks, JSON.stringify({ vote, after }))
      assert.strictEqual(state.role, asks ? "replica" : "master")
    }
  })

  it("rejects a younger witness's claim while expecting votes", () => {
    const answers = [100, 400].map((after) => {
      const sim = new ControlSim({ seed: 15 })
      startAll(sim, 5)
      const { state } = sim.node("n2")
      const { watch } = state.election.witnessing
      const from = sim.node("n3")
      if (watch === undefined) throw new Error("it watches nobody")
      const out: Array<Output> = []
      ClusterState.step(state, { _tag: "WatchEnded", now: sim.now, target: watch.target, refused: true }, out)
      for (let now = sim.now + 50; now < sim.now + after; now += 50) {
        ClusterState.step(state, { _tag: "TimerFired", now }, out)
      }
      const claim = { ...PeerCalls.greeting(from.state.self), epoch: 9, startedAt: from.startedAt }
      const now = sim.now + after
      ClusterState.step(state, { _tag: "SupportAsked", now, ask: 1, from: from.state.self, claim }, out)
      const reply = out.find((output) => output._tag === "Reply")
      return reply?.answer._tag === "Supported" ? reply.answer.support : undefined
    })
    assert.deepStrictEqual(answers, ["refused", "supported"])
  })

  it("recovers quickly when the likely successor dies with the master", () => {
    const sim = new ControlSim({ seed: 15 })
    startAll(sim, 7)
    const from = sim.now
    sim.kill("n1")
    sim.kill("n2")
    assert.isTrue(sim.runUntil(() => sim.master()?.id === "n3", 10_000))
    assert.isBelow(sim.now - from, 150)
    assert.deepStrictEqual(sim.violations, [])
  })

  it("discards a paused witness's evidence", () => {
    const sim = new ControlSim({ seed: 6 })
    startAll(sim, 5)
    for (const id of ["n2", "n3", "n4"]) sim.pause(id)
    sim.runFor(1200)
    for (const id of ["n2", "n3", "n4"]) sim.resume(id)
    sim.runFor(3000)
    assert.strictEqual(sim.commonReign()?.epoch, 1)
  })

  it("changes nothing when an old master that was cut off returns", () => {
    for (let seed = 1; seed <= 10; seed++) assert.strictEqual(masterAfterReturnOfMaster(seed), "n2")
  })

  it("trusts heartbeats over a stale death report and lets the master refute it", () => {
    // Test both a witness and a non-witness.
    for (const [id, watches] of [["n3", true], ["n5", false]] as const) {
      const sim = new ControlSim({ seed: 21 })
      startAll(sim, 6)
      const node = sim.node(id)
      const other = sim.node("n6")
      const master = node.state.topology.nodes.get(sim.node("n1").id)
      if (master === undefined) throw new Error("no master")
      assert.strictEqual(node.state.election.witnessing.watch !== undefined, watches)
      sim.step(node, { _tag: "MemberChanged", member: { ...master.member, status: "dead" } })
      const { bootId, startedAt } = other
      const claimed = { epoch: 2, id: other.id, bootId, startedAt, predecessor: undefined, witnesses: 0 }
      sim.step(node, { _tag: "ReignHeard", reign: { ...claimed, kind: "plain" }, from: undefined })
      sim.runFor(250)
      assert.strictEqual(node.state.election.reign?.id, "n1", id)
      sim.step(node, { _tag: "MemberChanged", member: { ...master.member, incarnation: 2 } })
      sim.runFor(2000)
      assert.strictEqual(sim.master()?.id, "n1", id)
      assert.deepStrictEqual(sim.violations, [])
    }
  })

  it("changes nothing when a worker that was cut off returns", () => {
    for (let seed = 1; seed <= 10; seed++) assert.strictEqual(masterAfterReturn(seed, 5, "n5"), "n1")
  })

  it("fences a paused master that wakes up", () => {
    const sim = new ControlSim({ seed: 7 })
    startAll(sim, 5)
    sim.pause("n1")
    sim.runFor(2000)
    assert.strictEqual(sim.node("n3").state.election.reign?.id, "n2")
    sim.resume("n1")
    sim.runFor(2000)
    assert.strictEqual(sim.master()?.id, "n2")
    assert.notStrictEqual(sim.node("n1").state.role, "master")
    assert.deepStrictEqual(sim.violations, [])
  })

  it("merges two separate clusters under the older master", () => {
    const sim = new ControlSim({ seed: 8 })
    const ids = names(4)
    sim.partition(["n1", "n2"], ["n3", "n4"])
    for (const id of ids) {
      sim.start(id, { joining: id === "n2" || id === "n4" })
      sim.runFor(200)
    }
    sim.runFor(5000)
    assert.strictEqual(sim.node("n2").state.election.reign?.id, "n1")
    assert.strictEqual(sim.node("n4").state.election.reign?.id, "n3")
    sim.heal()
    sim.runFor(5000)
    assert.strictEqual(sim.master()?.id, "n1")
    assert.deepStrictEqual(sim.violations, [])
  })

  it("resolves competing masters within seconds, even with a full disk", () => {
    for (const full of ["n1", "n3"]) {
      const sim = new ControlSim({ seed: 8 })
      const ids = names(4)
      sim.partition(["n1", "n2"], ["n3", "n4"])
      for (const id of ids) {
        sim.start(id, { joining: id === "n2" || id === "n4" })
        sim.runFor(200)
      }
      sim.runFor(5000)
      sim.node(full).disk.full = true
      sim.heal()
      sim.runFor(5000)
      assert.isDefined(sim.master(), full)
      assert.deepStrictEqual(sim.violations, [])
    }
  })

  it("waits 3 s for first contact before claiming when joining", () => {
    const sim = new ControlSim({ seed: 9 })
    sim.start("n1", { joining: true })
    sim.runFor(2900)
    assert.isUndefined(sim.node("n1").state.election.reign)
    sim.runFor(1500)
    assert.strictEqual(sim.node("n1").state.role, "master")
  })

  it("never claims while shutting down", () => {
    const sim = new ControlSim({ seed: 9 })
    const alone = sim.start("n1", { joining: true })
    sim.runFor(100)
    sim.step(alone, { _tag: "Retiring" })
    sim.runFor(10_000)
    assert.isUndefined(alone.state.election.reign)

    const leaving = new ControlSim({ seed: 12 })
    startAll(leaving, 5)
    leaving.step(leaving.node("n2"), { _tag: "Retiring" })
    leaving.kill("n1")
    assert.isTrue(leaving.runUntil(() => leaving.master() !== undefined, 1000))
    assert.strictEqual(leaving.master()?.id, "n3")
    assert.deepStrictEqual(leaving.violations, [])
  })

  it("uses a higher epoch after a full cluster restart", () => {
    const sim = new ControlSim({ seed: 10 })
    const ids = startAll(sim, 5)
    sim.kill("n1")
    sim.runFor(2000)
    assert.strictEqual(sim.commonReign()?.epoch, 2)
    for (const id of ids.slice(1)) sim.kill(id)
    sim.runFor(1000)
    for (const id of ids) sim.start(id, { joining: id !== "n1" })
    sim.runFor(6000)
    assert.isDefined(sim.master())
    assert.isAtLeast(sim.commonReign()?.epoch ?? 0, 3)
    assert.deepStrictEqual(sim.violations, [])
  })
})

const masterAfterReturnOfMaster = (seed: number): string | undefined => {
  const sim = new ControlSim({ seed, latency: [0.2, 5], loss: 0.01 })
  const ids = startAll(sim, 5)
  sim.partition(["n1"], ids.slice(1))
  sim.runFor(20_000)
  sim.heal()
  sim.runFor(10_000)
  assert.deepStrictEqual(sim.violations, [])
  return sim.master()?.id
}

describe("routes", () => {
  it("R5: reach the master and every replica, and a new master knows them all within 2 s of its claim", () => {
    const sim = new ControlSim({ seed: 11 })
    const ids = startAll(sim, 7)
    for (const id of ids) for (let i = 0; i < 30; i++) sim.register(id, `${id}-${i}`)
    sim.runFor(1000)
    assert.isTrue(sim.tablesAreEqual())
    assert.strictEqual(sim.master()?.state.replica.table.size, 210)
    sim.kill("n1")
    sim.runFor(2000)
    const table = sim.master()?.state.replica.table
    for (const id of ids.slice(1)) assert.strictEqual(table?.writers.get(`${sim.node(id).bootId}/${id}`)?.live, 30)
    sim.runFor(3000)
    assert.isTrue(sim.tablesAreEqual())
  })

  it("reach the successor as soon as it becomes master", () => {
    const sim = new ControlSim({ seed: 13 })
    const ids = startAll(sim, 10)
    sim.kill("n1")
    for (const id of ids.slice(2)) sim.register(id, `${id} after the end`)
    const known = () => sim.node("n2").state.replica.table.size
    assert.isTrue(sim.runUntil(() => sim.node("n2").state.role === "master", 100))
    const reigns = sim.now
    assert.isTrue(sim.runUntil(() => known() === 8, 100))
    assert.isAtMost(sim.now - reigns, 2)
    assert.deepStrictEqual(sim.violations, [])
    assert.include(sim.log.join("\n"), "accepted the first route registration since becoming master")
  })

  it("return to the master after a false alarm", () => {
    const sim = new ControlSim({ seed: 14 })
    startAll(sim, 5)
    const node = sim.node("n4")
    sim.register("n4", "f")
    const { inFlight } = node.state.registrations
    sim.step(node, { _tag: "RegisterAnswered", entries: inFlight?.entries ?? [], live: undefined, gone: true })
    const isAcknowledged = () => node.state.registrations.unsent.size === 0
    assert.isFalse(sim.runUntil(isAcknowledged, 200))
    assert.isTrue(sim.runUntil(isAcknowledged, 800))
    assert.strictEqual(sim.commonReign()?.id, "n1")
    assert.deepStrictEqual(sim.violations, [])
  })

  it("grants one start lease when all nodes request it at once", () => {
    const sim = new ControlSim({ seed: 12 })
    const ids = startAll(sim, 8)
    const answers: Array<string> = []
    for (const id of ids) sim.locate(id, "new", (where) => answers.push(where._tag))
    sim.runFor(100)
    assert.deepStrictEqual(answers.sort(), ["Granted", ...Array.from({ length: 7 }, () => "Wait")])
    sim.register("n3", "new")
    sim.runFor(400)
    sim.locate("n8", "new", (where) => answers.push(where._tag))
    sim.runFor(100)
    assert.strictEqual(answers.at(-1), "Known")
  })
})
