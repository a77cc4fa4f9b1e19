/** Faulty replacements for `Swim.step`. Each violates one invariant to prove that its checker works. */
import * as Core from "../../../src/library/swim/Core.ts"
import * as Members from "../../../src/library/swim/Members.ts"
import type * as Message from "../../../src/library/swim/Message.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Spread from "../../../src/library/swim/Spread.ts"
import * as Swim from "../../../src/library/swim/Swim.ts"
import type { Id } from "../../../src/testing/simulator/Invariants.ts"
import type { Step } from "../../../src/testing/simulator/Simulation.ts"

export interface Mutant {
  readonly breaks: Id
  readonly how: string
  /** A scenario that exposes the bug. */
  readonly scenario: string
  /** For a bug that few schedules expose: the seed at which to start searching for one. */
  readonly from?: number
  readonly seeds: number
  /** Called once per run. */
  readonly step: () => Step
}

const messagesOf = (input: Swim.Input): ReadonlyArray<Message.Message> =>
  input._tag === "Received" || input._tag === "StreamReceived" ? input.messages : []

/** Rewrites incoming messages. */
const hearing =
  (change: (swim: Swim.Swim, message: Message.Message) => Message.Message): () => Step => () => (swim, input, out) => {
    if (input._tag !== "Received" && input._tag !== "StreamReceived") return Swim.step(swim, input, out)
    Swim.step(swim, { ...input, messages: input.messages.map((message) => change(swim, message)) }, out)
  }

/** Shared between runs to make the M7 mutant nondeterministic. */
const ambient = Prng.make(7)

export const mutants: ReadonlyArray<Mutant> = [
  {
    breaks: "M1",
    how: "forgets a death on any claim that the member is alive",
    scenario: "crash",
    seeds: 20,
    step: () => (swim, input, out) => {
      for (const message of messagesOf(input)) {
        if (message._tag !== "Ping") continue
        Members.forEach(swim.table, (row) => {
          if (Members.status(swim.table, row) !== "dead") return
          const { incarnation, ...identity } = Members.member(swim.table, row)
          Members.remove(swim.table, row)
          Members.put(swim.table, { identity, incarnation, status: "alive", since: swim.now }, swim.random)
        })
      }
      Swim.step(swim, input, out)
    }
  },
  {
    breaks: "M1",
    how: "accepts stale claims by misreading incarnations",
    scenario: "chaos",
    seeds: 20,
    step: () => (swim, input, out) => {
      for (const message of messagesOf(input)) {
        if (message._tag !== "Alive" || message.incarnation === 0) continue
        const row = Members.find(swim.table, message.id)
        if (row >= 0 && Members.incarnation(swim.table, row) > message.incarnation) Members.remove(swim.table, row)
      }
      Swim.step(swim, input, out)
    }
  },
  {
    breaks: "M2",
    how: "raises the incarnation of a suspect to clear it",
    scenario: "crash",
    seeds: 5,
    step: hearing((_, message) =>
      message._tag === "Suspect" ? { ...message, incarnation: message.incarnation + 1 } : message
    )
  },
  {
    breaks: "M2",
    how: "forgets its own incarnation",
    scenario: "update",
    seeds: 5,
    step: () => (swim, input, out) => {
      Swim.step(swim, input, out)
      if (input._tag === "TimerFired" && swim.incarnation > 0) swim.incarnation--
    }
  },
  {
    breaks: "M3",
    how: "probes at random instead of in rounds",
    scenario: "steady",
    seeds: 5,
    step: () => (swim, input, out) => {
      if (input._tag === "TimerFired") {
        swim.table.cursor = 0
        swim.table.made = 0
      }
      Swim.step(swim, input, out)
    }
  },
  {
    breaks: "M4",
    how: "never opens a stream and never retries failed members",
    scenario: "partition",
    seeds: 2,
    step: () => (swim, input, out) => {
      Swim.step(swim, input, out)
      for (let i = out.length - 1; i >= 0; i--) {
        const output = out[i]
        if (output === undefined) continue
        const toTheDead = output._tag === "Send" && output.messages.some(({ _tag }) => _tag === "Dead")
        if (output._tag === "OpenStream" || toTheDead) out.splice(i, 1)
      }
    }
  },
  {
    breaks: "M5",
    how: "gossips its own state forever",
    scenario: "crash",
    seeds: 1,
    step: () => (swim, input, out) => {
      swim.out = out
      if (swim.updates.byKey.size === 0) Spread.update(swim, swim.self.id, Core.selfAlive(swim))
      Swim.step(swim, input, out)
    }
  },
  {
    breaks: "M5",
    how: "keeps every probe it ever made",
    scenario: "steady",
    seeds: 2,
    step: () => {
      const kept = new Map<Swim.Swim, Swim.Swim["probing"]["running"]>()
      return (swim, input, out) => {
        const probes = kept.get(swim) ?? new Map()
        kept.set(swim, probes)
        Swim.step(swim, input, out)
        for (const [seq, probe] of swim.probing.running) probes.set(seq, probe)
        for (const [seq, probe] of probes) swim.probing.running.set(seq, probe)
      }
    }
  },
  {
    breaks: "M5",
    how: "never forgets the key of a broadcast",
    scenario: "broadcasts",
    seeds: 1,
    step: () => (swim, input, out) => {
      Swim.step(swim, input, out)
      for (const lane of swim.log.recent) lane.keys.set(`${swim.now}`, 0)
    }
  },
  {
    breaks: "M5",
    how: "drops a suspicion's timer, but keeps the suspect",
    scenario: "crash",
    seeds: 1,
    step: () => (swim, input, out) => {
      Swim.step(swim, input, out)
      swim.suspicions.byRow.clear()
    }
  },
  {
    breaks: "M5",
    how: "never frees a seed for another attempt",
    scenario: "join",
    seeds: 1,
    step: () => (swim, input, out) => {
      Swim.step(swim, input, out)
      for (const seed of swim.joining.seeds) seed.busy = true
    }
  },
  {
    breaks: "M6",
    how: "pads its datagrams beyond the limit",
    scenario: "join",
    seeds: 1,
    step: () => (swim, input, out) => {
      Swim.step(swim, input, out)
      for (const [i, output] of out.entries()) {
        if (output._tag !== "Send") continue
        out[i] = {
          ...output,
          messages: output.messages.flatMap((message) => Array.from({ length: 80 }, () => message))
        }
      }
    }
  },
  {
    breaks: "M8",
    how: "leaves without flushing its broadcasts",
    scenario: "delivery",
    from: 1,
    seeds: 200,
    step: () => (swim, input, out) => {
      if (input._tag === "Command" && input.command._tag === "Leave" && swim.status === "alive") {
        swim.flush = { lanes: [], peers: new Map(), startedAt: input.now, progressAt: input.now }
      }
      Swim.step(swim, input, out)
    }
  },
  {
    breaks: "M8",
    how: "does not report the broadcasts that it could not flush",
    scenario: "delivery",
    from: 3,
    seeds: 200,
    step: () => (swim, input, out) => {
      Swim.step(swim, input, out)
      for (const [i, output] of out.entries()) {
        if (output._tag !== "Notify" || output.event._tag !== "LeaveDone") continue
        out[i] = { _tag: "Notify", event: { _tag: "LeaveDone", acknowledged: output.event.acknowledged } }
      }
    }
  },
  {
    breaks: "M8",
    how: "ignores the age of a broadcast",
    scenario: "delivery",
    from: 2,
    seeds: 200,
    step: hearing((_, message) => message._tag === "Broadcast" ? { ...message, age: 0 } : message)
  },
  {
    breaks: "M8",
    how: "forgets that it was paused",
    scenario: "delivery",
    from: 49,
    seeds: 200,
    step: () => (swim, input, out) => {
      Swim.step(swim, input, out)
      swim.pause = undefined
    }
  },
  {
    breaks: "M8",
    how: "ignores the broadcasts of a sender's previous process",
    scenario: "delivery",
    from: 11,
    seeds: 200,
    step: hearing((_, message) => {
      if (message._tag !== "Have") return message
      const { startedAt: _startedAt, ...position } = message
      return position
    })
  },
  {
    breaks: "M8",
    how: "delivers from a sender's previous process after its current one",
    scenario: "delivery",
    from: 3,
    seeds: 200,
    step: () => (swim, input, out) => {
      swim.log.speakers.clear()
      Swim.step(swim, input, out)
    }
  },
  {
    breaks: "M8",
    how: "never reports a gap",
    scenario: "delivery",
    from: 8,
    seeds: 200,
    step: () => (swim, input, out) => {
      Swim.step(swim, input, out)
      swim.gaps = 0
    }
  },
  {
    breaks: "M7",
    how: "uses a global random generator",
    scenario: "crash",
    seeds: 1,
    step: () => (swim, input, out) => {
      if (input._tag === "TimerFired" && Prng.below(ambient, 50) === 0) swim.random.a = Prng.next(ambient) | 0
      Swim.step(swim, input, out)
    }
  }
]
