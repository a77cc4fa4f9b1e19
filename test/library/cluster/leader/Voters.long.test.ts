import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as Membership from "../../../../src/library/membership/Membership.ts"
import { SimNet } from "../../../../src/testing/SimNet.ts"
import { World } from "../../../../src/testing/World.ts"
import * as LeaderTrial from "./LeaderTrial.ts"
import { alone, LeaderWorld } from "./LeaderWorld.ts"

const abc = ["a", "b", "c"]

/** Three voters and a member that does not vote. */
const four = (seed = 1, votersOf: (name: string) => ReadonlyArray<string> = () => abc): LeaderWorld => {
  const leader = (name: string) => Leader.layerVoters({ voters: votersOf(name) })
  const cluster = new LeaderWorld(seed, { leader, rules: [alone] })
  for (const name of [...abc, "d"]) {
    cluster.start(name)
    cluster.runFor(1)
  }
  cluster.runFor(10)
  return cluster
}

/** Seconds from `at` until `name` does its first step. */
const until = (cluster: LeaderWorld, name: string, at: number): number =>
  ((cluster.steps.find((step) => step.name === name && step.at > at)?.at ?? Infinity) - at) / 1000

const reasons = (cluster: LeaderWorld, name: string): string =>
  cluster.logs.filter((line) => line.includes(` ${name} no leader`)).join("\n")

describe("Leader by voters", () => {
  it("fails over when a killed leader's lease expires", () => {
    for (const seed of [1, 2, 3]) {
      const cluster = four(seed)
      const at = cluster.world.now
      cluster.kill("a")
      cluster.runFor(20)
      assert.deepStrictEqual(cluster.leaders(), ["a", "b"], cluster.logs.join("\n"))
      assert.isBelow(until(cluster, "b", at), 6)
      assert.deepStrictEqual(cluster.violations, [])
    }
  })

  it("moves the work at once when the leader closes its layers", () => {
    const cluster = four()
    const at = cluster.world.now
    cluster.close("a")
    cluster.runFor(10)
    assert.isBelow(until(cluster, "b", at), 0.5, cluster.logs.join("\n"))
    assert.deepStrictEqual(cluster.violations, [])
  })

  it("fails over promptly when a working leader leaves", () => {
    const cluster = four()
    const at = cluster.world.now
    cluster.leave("a")
    cluster.runFor(10)
    assert.isBelow(until(cluster, "b", at), 1.5, cluster.logs.join("\n"))
    assert.deepStrictEqual(cluster.violations, [])
  })

  it("requires a majority and names the missing voters", () => {
    const cluster = four()
    const at = cluster.world.now / 1000
    cluster.partition(["a", "d"], ["b", "c"])
    cluster.runFor(30)
    assert.deepStrictEqual(cluster.leaders(at), ["a", "b"], cluster.logs.join("\n"))
    assert.deepStrictEqual(cluster.leaders(at + 10), ["b"])
    assert.match(
      reasons(cluster, "a"),
      /2 of 3 voters must respond, but 1 responded; missing: .*b.* \(stopped or unreachable\)/
    )
    cluster.net.heal()
    cluster.runFor(30)
    assert.deepStrictEqual(cluster.leaders(at + 10), ["b"])
    assert.deepStrictEqual(cluster.violations, [])
  })

  it("waits for a voter to return when two of three are gone", () => {
    const cluster = four()
    cluster.kill("b")
    cluster.kill("c")
    cluster.runFor(30)
    const at = cluster.world.now / 1000
    assert.deepStrictEqual(cluster.leaders(at - 20), [])
    assert.match(reasons(cluster, "d"), /missing: .*b.*, .*c.*Restart a missing voter with the same name/)
    cluster.start("c")
    cluster.runFor(20)
    assert.lengthOf(cluster.leaders(at), 1, cluster.logs.join("\n"))
    assert.deepStrictEqual(cluster.violations, [])
  })

  it("blocks a member with a different voter list and reports the mismatch", () => {
    const cluster = four(1, (name) => name === "d" ? ["c", "d", "e"] : abc)
    cluster.kill("a")
    cluster.kill("b")
    cluster.runFor(30)
    assert.notInclude(cluster.leaders(), "d")
    assert.match(reasons(cluster, "d"), /the voter .*c.* uses a different voter list or lease/)
  })

  it("prevents a duplicate voter from leading or voting", () => {
    const cluster = four()
    cluster.start("e", { name: "b" })
    cluster.runFor(10)
    cluster.kill("a")
    cluster.kill("b")
    cluster.runFor(30)
    assert.deepStrictEqual(cluster.leaders(cluster.world.now / 1000 - 20), [], cluster.logs.join("\n"))
    assert.match(reasons(cluster, "e"), /cannot lead or vote: a live member at .* already uses the name/)
  })

  it("rejects invalid voter settings", () => {
    const world = new World({ seed: 1 })
    const problem = (voters: ReadonlyArray<string>, lease?: string) => {
      const layer = Leader.layerVoters({ voters, lease: lease as "1 second" | undefined }).pipe(
        Layer.provide(Membership.layer({ name: "a", bind: "10.0.0.1:7946" })),
        Layer.provide(new SimNet(world).layer("10.0.0.1"))
      )
      const exit = world.join(world.fork(Effect.flip(Effect.scoped(Layer.build(layer)))), 10)
      return exit?._tag === "Success" ? exit.value.message : String(exit)
    }
    assert.match(problem(["a", "b", "a"]), /"a" is listed twice; specify three or five distinct members/)
    assert.match(problem(["a", "b"]), /invalid number of voters \(2\); use three or five/)
    assert.match(problem(["a", "b", "c "]), /"c " is not a valid member name/)
    assert.match(
      problem(abc, "1 milli"),
      /a lease of 1 ms is out of range; choose a duration from 1 second to 10 minutes/
    )
  })

  it("never has two leaders while members are killed, paused and cut off, and clocks drift", () => {
    for (let seed = 1; seed <= 30; seed++) {
      const { faults, logs, violations } = LeaderTrial.run({ seed })
      assert.deepStrictEqual(violations, [], `seed ${seed}\n${[...faults, ...logs].join("\n")}`)
    }
  })

  for (const [name, { caught, judge }] of Object.entries(LeaderTrial.mutants)) {
    it(`catches a voter that ${name}`, () => {
      const seen = []
      for (let seed = 1; seed <= 30 && seen.length === 0; seed++) {
        seen.push(...LeaderTrial.run({ seed, judge }).violations.filter((violation) => caught.test(violation)))
      }
      assert.isAbove(seen.length, 0)
    })
  }
})
