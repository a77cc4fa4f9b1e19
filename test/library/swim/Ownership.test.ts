import { assert, describe, it } from "@effect/vitest"
import * as ExitCheck from "../../../src/library/swim/ExitCheck.ts"
import * as RollCall from "../../../src/library/swim/RollCall.ts"
import * as Swim from "../../../src/library/swim/Swim.ts"
import * as Scenarios from "../../../src/testing/simulator/Scenarios.ts"
import type { Step } from "../../../src/testing/simulator/Simulation.ts"
import * as Trial from "../../../src/testing/simulator/Trial.ts"
import { Writers } from "../../tools/Writers.ts"

const owners = {
  now: "Swim",
  wake: "Swim",
  pause: "Swim",
  isJudgeScheduled: "Swim",
  seq: "Core",
  gaps: "Core",
  hashed: "Core",
  self: "LocalMember",
  incarnation: "LocalMember",
  status: "LocalMember",
  standing: "LocalMember",
  awareness: "Awareness",
  ownVerdicts: "Verdicts",
  followUps: "FollowUps",
  probing: "Probe",
  suspicions: "Suspicion",
  rollCalls: "RollCall",
  routes: "Routes",
  flaps: "Flaps",
  exitChecks: "ExitCheck",
  spread: "Spread",
  outgoing: "Outgoing",
  items: "Items",
  itemSum: "Items",
  repairs: "Broadcasts",
  burst: "Burst",
  direct: "Direct",
  streams: "Sync",
  joining: "Join",
  newcomers: "Newcomers",
  recovery: "Recovery",
  searchAt: "SeedSearch",
  flush: "Flush",
  leaving: "Leaving"
}

/** Uses the features that no scenario does. */
const exercise = (swim: Swim.Swim, out: Array<Swim.Output>): void => {
  const [, peer] = Swim.members(swim)
  if (peer === undefined) return

  RollCall.follow(swim, "election", peer)
  ExitCheck.request(swim, peer)
  const payload = Uint8Array.of(1)
  const commands: ReadonlyArray<Swim.Command> = [
    { _tag: "SetItem", key: "key", value: payload },
    { _tag: "Send", to: peer.id, token: 1, kind: "kind", payload }
  ]
  for (const command of commands) Swim.step(swim, { _tag: "Command", now: swim.now, command }, out)
}

describe("the protocol's state", () => {
  it("has one module that writes each field", () => {
    const writers = new Writers()
    const watched = new WeakSet<Swim.Swim>()
    const step: Step = (swim, input, out) => {
      Swim.step(swim, input, out)
      if (watched.has(swim)) return

      watched.add(swim)
      // A flush refers to lanes, which belong to the broadcast log.
      for (const field of Object.keys(owners)) writers.watchField(swim, field, field, field !== "flush")
      exercise(swim, out)
    }

    for (const scenario of Scenarios.all.filter(({ name }) => name === "chaos" || name === "delivery")) {
      for (const seed of [1, 2, 3]) Trial.run({ plan: scenario.plan({ nodes: 4, seed }), step, check: false })
    }
    assert.deepStrictEqual(writers.owners(), owners)
  })
})
