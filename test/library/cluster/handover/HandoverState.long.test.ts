import { assert, describe, it } from "@effect/vitest"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Reign from "../../../../src/library/cluster/election/Reign.ts"
import type * as HandoverEvent from "../../../../src/library/cluster/handover/HandoverEvent.ts"
import * as HandoverMessage from "../../../../src/library/cluster/handover/HandoverMessage.ts"
import * as HandoverState from "../../../../src/library/cluster/handover/HandoverState.ts"
import * as Member from "../../../../src/library/swim/Member.ts"
import { messages, nameOf } from "./HandoverFixtures.ts"
import * as Model from "./HandoverModel.ts"
import { walk } from "./HandoverWalk.ts"

const whole: Model.Budget = { starts: 1, writes: 3, crashes: ["O", "T"], elections: 2, cancels: true }

describe("Handover model check (H1)", () => {
  it(
    "keeps a single writer and all acknowledged writes despite message faults and crashes",
    () => {
      const { states, steps, violation } = walk(whole)
      assert.isUndefined(violation)
      assert.isAbove(states, 30_000)
      assert.isAbove(steps, 300_000)
    }
  )

  it("keeps a single writer with writes before, during and after the handover", () => {
    const { violation } = walk({ starts: 1, writes: 3, crashes: ["T"], elections: 0, cancels: false })
    assert.isUndefined(violation)
  })

  it("ignores messages from an earlier attempt", () => {
    const { violation } = walk({ starts: 2, writes: 0, crashes: [], elections: 0, cancels: true }, Model.rules, 60_000)
    assert.isUndefined(violation)
  })
})

/** Each mutant breaks one rule, which the model checker must detect. */
const mutants: ReadonlyArray<readonly [string, Partial<Model.Rules>, RegExp]> = [
  [
    "an old master that does not close when it commits",
    { isOpen: (hand) => hand.phase._tag === "Committing" || HandoverState.isOpen(hand) },
    /both sides/
  ],
  [
    "an old master that serves on while its last writes finish",
    { isOpen: (hand) => hand.phase._tag === "Closing" || HandoverState.isOpen(hand) },
    /without an acknowledged write/
  ],
  [
    "a target that writes before it was granted the reign",
    { eager: (hand) => hand.phase._tag === "Following" && hand.phase.grant !== undefined },
    /without an acknowledged write|both sides/
  ],
  ["an old master that claims while its target lives", { deems: () => true }, /both sides|without/],
  [
    "an old master that does not wait for the writes in flight",
    { drains: () => true },
    /without an acknowledged write/
  ],
  ["a target that says it is ready before it has loaded", { loads: false }, /without an acknowledged write/],
  [
    "an old master that goes on when its commit is not answered",
    {
      step: (hand, event, context, out) => {
        const next = HandoverState.step(hand, event, context, out)
        return next.phase._tag === "Committing" && event._tag === "Settle" && hand.phase._tag === "Committing"
          ? { ...next, phase: { _tag: "Idle" } }
          : next
      }
    },
    /both sides/
  ],
  [
    "a target that forgets what it refused",
    {
      step: (hand, event, context, out) => ({
        ...HandoverState.step({ ...hand, over: undefined }, event, context, out),
        over: undefined
      })
    },
    /both sides|without/
  ],
  [
    "a target that refuses what it accepted",
    {
      step: (hand, event, context, out) => {
        const next = HandoverState.step(hand, event, context, out)
        return next.over?.accepted === true ? { ...next, over: { ...next.over, accepted: false } } : next
      }
    },
    /both sides/
  ]
]

describe("Handover (H1), the checker", () => {
  for (const [name, change, expected] of mutants) {
    it(`catches ${name}`, () => {
      const { violation } = walk({ ...whole, writes: 2 }, { ...Model.rules, ...change }, 120_000)
      assert.match(violation?.what ?? "nothing", expected, violation?.way.join("\n"))
    })
  }
})

// ---- single steps

const old: Member.Run = { id: Member.id("a"), bootId: 1 }
const target: Member.Run = { id: Member.id("b"), bootId: 2 }
const reign: Reign.Reign = { ...old, epoch: 4, startedAt: 10, predecessor: undefined, kind: "plain", witnesses: 0 }
const need = { sequence: 5, marks: { catalog: "x" } }

const drive = (run: Member.Run, obeyed: Reign.Reign = reign) => {
  let hand = HandoverState.make(run)
  const context = { now: 0, reign: obeyed, startOf: () => 20 }
  return {
    give: (event: HandoverEvent.Event, now = 0): Array<HandoverEvent.Output> => {
      const out: Array<HandoverEvent.Output> = []
      hand = HandoverState.step(hand, event, { ...context, now }, out)
      return out
    },
    hear: (from: Member.Run, message: HandoverMessage.Message, now = 0): Array<HandoverEvent.Output> => {
      const out: Array<HandoverEvent.Output> = []
      hand = HandoverState.step(hand, { _tag: "Received", from, message }, { ...context, now }, out)
      return out
    },
    phase: () => hand.phase._tag,
    open: () => HandoverState.isOpen(hand),
    wake: () => HandoverState.nextWake(hand)
  }
}

const tags = (out: ReadonlyArray<HandoverEvent.Output>): ReadonlyArray<string> =>
  out.map((output) => output._tag === "Send" ? output.message._tag : output._tag)

describe("Handover, step by step", () => {
  it("pauses writes for only two messages when nothing fails", () => {
    const a = drive(old)
    const b = drive(target)
    assert.deepStrictEqual(tags(a.give({ _tag: "Start", target, need })), ["Prepare"])
    assert.deepStrictEqual(tags(b.hear(old, { _tag: "Prepare", reign, attempt: 1, need })), ["Load"])
    assert.deepStrictEqual(tags(b.give({ _tag: "Loaded", attempt: 1, sealed: false })), ["Ready"])
    assert.deepStrictEqual(tags(a.hear(target, { _tag: "Ready", reign, attempt: 1 })), ["Reserve"])
    assert.isTrue(a.open())
    assert.deepStrictEqual(tags(a.give({ _tag: "Reserved", attempt: 1, epoch: 5 })), ["Close"])
    assert.isFalse(a.open())
    const [commit] = a.give({ _tag: "Drained", attempt: 1, need })
    assert.isTrue(commit?._tag === "Send" && commit.message._tag === "Commit")
    if (commit?._tag !== "Send" || commit.message._tag !== "Commit") return
    const { grant } = commit.message
    assert.deepStrictEqual(
      { epoch: grant.epoch, kind: grant.kind, id: grant.id, predecessor: grant.predecessor },
      { epoch: 5, kind: "granted", id: target.id, predecessor: { epoch: 4, bootId: 1 } }
    )
    assert.deepStrictEqual(tags(b.hear(old, commit.message)), ["Load"])
    assert.deepStrictEqual(tags(b.hear(old, commit.message)), [])
    assert.deepStrictEqual(tags(b.give({ _tag: "Loaded", attempt: 1, sealed: true })), ["Accepted", "Obey"])
    assert.deepStrictEqual(tags(b.hear(old, commit.message)), ["Accepted"])
    assert.deepStrictEqual(tags(a.hear(target, { _tag: "Accepted", reign, attempt: 1 })), ["Obey"])
    assert.isFalse(a.open())
  })

  it("aborts and keeps serving if the target is not ready in time", () => {
    const a = drive(old)
    a.give({ _tag: "Start", target, need })
    assert.deepStrictEqual(tags(a.give({ _tag: "Settle" }, HandoverState.defaults.prepareWithin)), ["Abort", "Ended"])
    assert.isTrue(a.open())
  })

  it("resumes writes after a drain timeout and ignores a late drain", () => {
    const a = drive(old)
    a.give({ _tag: "Start", target, need })
    a.hear(target, { _tag: "Ready", reign, attempt: 1 })
    a.give({ _tag: "Reserved", attempt: 1, epoch: 5 })
    const late = a.give({ _tag: "Drained", attempt: 1, need }, HandoverState.defaults.closeWithin)
    assert.deepStrictEqual(tags(late), ["Abort", "Open", "Ended"])
    assert.isTrue(a.open())
  })

  it("resumes writes if the final load times out, despite repeated commits", () => {
    const a = drive(old)
    const b = drive(target)
    a.give({ _tag: "Start", target, need })
    b.hear(old, { _tag: "Prepare", reign, attempt: 1, need })
    b.give({ _tag: "Loaded", attempt: 1, sealed: false })
    a.hear(target, { _tag: "Ready", reign, attempt: 1 })
    a.give({ _tag: "Reserved", attempt: 1, epoch: 5 })
    const [commit] = a.give({ _tag: "Drained", attempt: 1, need })
    if (commit?._tag !== "Send") throw new Error("no commit")
    for (let now = 0; now < HandoverState.defaults.closeWithin; now += 100) b.hear(old, commit.message, now)
    const [refusal] = b.give({ _tag: "Loaded", attempt: 1, sealed: true }, HandoverState.defaults.closeWithin)
    if (refusal?._tag !== "Send") throw new Error("no refusal")
    assert.deepStrictEqual(tags([refusal]), ["Abort"])
    assert.isFalse(a.open())
    assert.deepStrictEqual(tags(a.hear(target, refusal.message)), ["Open", "Ended"])
    assert.isTrue(a.open())
    assert.deepStrictEqual(tags(b.hear(old, commit.message)), ["Abort"])
  })

  it("does not pause writes if the reserved epoch is not higher", () => {
    const a = drive(old)
    a.give({ _tag: "Start", target, need })
    a.hear(target, { _tag: "Ready", reign, attempt: 1 })
    assert.deepStrictEqual(tags(a.give({ _tag: "Reserved", attempt: 1, epoch: reign.epoch })), ["Abort", "Ended"])
  })

  it("rejects concurrent attempts, non-masters and handovers to itself", () => {
    const a = drive(old)
    assert.deepStrictEqual(tags(a.give({ _tag: "Start", target: old, need })), ["Ended"])
    a.give({ _tag: "Start", target, need })
    assert.deepStrictEqual(tags(a.give({ _tag: "Start", target, need })), ["Ended"])
    assert.strictEqual(a.phase(), "Preparing")
    assert.deepStrictEqual(tags(drive(target).give({ _tag: "Start", target: old, need })), ["Ended"])
  })

  it("accepts a handover only from its master", () => {
    const b = drive(target)
    const other: Member.Run = { id: Member.id("c"), bootId: 3 }
    assert.deepStrictEqual(tags(b.hear(other, { _tag: "Prepare", reign, attempt: 1, need })), ["Abort"])
    const higher: Reign.Reign = { ...reign, epoch: 9 }
    assert.deepStrictEqual(tags(b.hear(old, { _tag: "Prepare", reign: higher, attempt: 1, need })), ["Abort"])
    assert.strictEqual(b.phase(), "Idle")
  })
})

// ---- the wire

const folder = Path.join(import.meta.dirname, "fixtures")
const Json = Schema.toCodecJson(HandoverMessage.Message)

describe("HandoverMessage", () => {
  it("encodes to the frozen fixtures byte for byte", () => {
    const encodeJson = Schema.encodeSync(Json)
    const binary = SchemaBinary.toCodec(HandoverMessage.Message)
    for (const message of messages) {
      const bytes = Schema.encodeSync(binary)(message)
      const text = `${
        JSON.stringify({ json: encodeJson(message), binary: Buffer.from(bytes).toString("hex") }, null, 2)
      }\n`
      const file = Path.join(folder, nameOf(message))
      assert.strictEqual(text, Fs.readFileSync(file, "utf8"), nameOf(message))
      assert.deepStrictEqual(Schema.decodeSync(binary)(bytes), message)
    }
  })

  it("decodes the frozen fixtures", () => {
    const decode = Schema.decodeUnknownSync(Json)
    for (const message of messages) {
      const { json } = JSON.parse(Fs.readFileSync(Path.join(folder, nameOf(message)), "utf8"))
      assert.deepStrictEqual(decode(json), message)
      assert.isTrue(HandoverMessage.isValid(message))
    }
  })

  it("is rejected if a field is out of range", () => {
    const bad: ReadonlyArray<HandoverMessage.Message> = [
      { _tag: "Accepted", reign, attempt: 0 },
      { _tag: "Accepted", reign: { ...reign, epoch: Reign.limit }, attempt: 1 },
      { _tag: "Commit", reign, attempt: 1, need, grant: { ...reign, epoch: -1 } },
      { _tag: "Prepare", reign, attempt: 1, need: { sequence: 0.5, marks: {} } },
      { _tag: "Commit", reign, attempt: 1, grant: reign, need: { sequence: 0, marks: { catalog: "x".repeat(300) } } },
      { _tag: "Abort", reign, attempt: 1, reason: "x".repeat(301) }
    ]
    for (const message of bad) assert.isFalse(HandoverMessage.isValid(message), message._tag)
  })
})
