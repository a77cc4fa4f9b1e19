/** Runs one seeded voter election with crashes, restarts, pauses, partitions and up to 5% clock drift.
 *
 * Checks that leaders never overlap, except for one step after a pause, that fences increase, and that a leader
 * emerges at the end. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as VoterElections from "../../../../src/library/cluster/leader/VoterElections.ts"
import * as Voter from "../../../../src/library/membership/lease/Voter.ts"
import { id } from "../../../../src/library/swim/Member.ts"
import { mulberry32, type Skew } from "../../../../src/testing/World.ts"
import { alone, LeaderWorld } from "./LeaderWorld.ts"

/** Faulty voters and the violations they should trigger. */
export const mutants = {
  "grants everything": {
    judge: (_self, ask) =>
      ask.wish === "release" ? undefined : { ...Voter.refuse(ask), granted: ask.wish === "hold", fence: ask.fence },
    caught: /lead at once/
  },
  "grants at once after a start": {
    judge: (self, ask, at) => Voter.judge({ ...self, silentUntil: 0 }, ask, at),
    caught: /lead at once/
  },
  "ends a lease early": {
    judge: (self, ask, at) => Voter.judge({ ...self, lease: self.lease / 2 }, ask, at),
    caught: /lead at once/
  },
  "forgets the fence": {
    judge: (self, ask, at) => {
      const answer = Voter.judge(self, ask, at)
      return answer === undefined ? undefined : { ...answer, fence: ask.fence }
    },
    caught: /does not rise/
  }
} satisfies Record<string, { readonly judge: typeof Voter.judge; readonly caught: RegExp }>

export interface Options {
  readonly seed: number
  readonly judge?: typeof Voter.judge | undefined
}

export interface Result {
  readonly violations: ReadonlyArray<string>
  readonly logs: ReadonlyArray<string>
  readonly faults: ReadonlyArray<string>
  readonly terms: number
  readonly virtualMs: number
}

const drift = 0.05
const names = ["a", "b", "c", "d", "e"]
/** The duration of the fault phase, in seconds. */
const troubled = 25
const settles = 10
/** Wall clock skew is up to a second, or up to an hour in runs where voters keep their state. */
const offsets = { set: 1000, wrong: 3_600_000 }

class Trial {
  readonly faults: Array<string> = []
  readonly cluster: LeaderWorld
  private readonly random: () => number
  private readonly forgets: boolean
  private readonly skews: ReadonlyMap<string, Skew>

  constructor({ judge, seed }: Options) {
    this.random = mulberry32(seed)
    this.forgets = seed % 4 > 0
    const voters = (seed % 3 === 0 ? names : names.slice(0, 3)).map(id)
    const elections = VoterElections.make({ voters, lease: "2 seconds", judge })
    const leader = Layer.effect(
      Leader.Leader,
      Effect.map(elections, ({ campaign }) => Leader.Leader.of({ campaign }))
    )
    this.cluster = new LeaderWorld(seed, { leader: () => leader, rules: [alone] })
    const offset = this.forgets ? offsets.set : offsets.wrong
    this.skews = new Map(names.map((name) => [name, {
      rate: 1 + drift * (2 * this.random() - 1),
      offset: offset * (this.random() - 0.5)
    }]))
  }

  pick<A>(all: readonly [A, ...ReadonlyArray<A>]): A {
    return all[Math.floor(this.random() * all.length)] ?? all[0]
  }

  private get leading(): ReadonlyArray<string> {
    return names.filter((name) => this.cluster.process(name).active !== undefined)
  }

  /** Picks a random member, favoring the leader. */
  private get any(): string {
    return this.pick(["a", ...names.slice(1), ...this.leading, ...this.leading])
  }

  private act(fault: string, run: () => void): void {
    this.faults.push(`${(this.cluster.world.now / 1000).toFixed(3)} ${fault}`)
    run()
  }

  start(name: string): void {
    this.act(`start ${name}`, () => this.cluster.start(name, { skew: this.skews.get(name) ?? { rate: 1, offset: 0 } }))
  }

  private kill(name: string): void {
    if (this.forgets) this.act(`kill ${name}`, () => this.cluster.kill(name))
  }

  /** Makes a member leave, then stops it after a delay. */
  private leave(name: string): void {
    if (!this.forgets || this.cluster.process(name).state !== "running") return
    this.act(`leave ${name}`, () => this.cluster.leave(name))
    this.cluster.runFor(3 * this.random())
    this.kill(name)
  }

  private restart(some: ReadonlyArray<string>): void {
    if (!this.forgets) return
    for (const name of some) this.kill(name)
    for (const name of some) this.start(name)
  }

  private readonly kinds: ReadonlyArray<() => void> = [
    () => this.kill(this.any),
    () => this.leave(this.any),
    () => this.restartEnded(),
    () => this.restart(names),
    () => {
      const alone = this.any // The other members restart together and lose their state.
      const others = names.filter((name) => name !== alone)
      this.act(`isolate ${alone}`, () => this.cluster.partition([alone], others))
      this.restart(others)
    },
    () => {
      const name = this.any
      this.act(`pause ${name}`, () => this.cluster.pause(name))
    },
    () => this.resume(),
    () => {
      const side = names.filter(() => this.random() < 0.5)
      const others = names.filter((name) => !side.includes(name))
      this.act(`partition ${side.join("")}`, () => this.cluster.partition(side, others))
    },
    () => {
      const [from, to] = [this.any, this.any]
      const ip = (name: string) => this.cluster.process(name).ip
      this.act(`cut ${from} > ${to}`, () => this.cluster.net.cut(ip(from), ip(to)))
    },
    () => this.heal()
  ]

  private restartEnded(): void {
    for (const name of names) if (this.cluster.process(name).state === "ended") this.start(name)
  }

  private resume(): void {
    for (const name of names) {
      if (this.cluster.process(name).state === "paused") this.act(`resume ${name}`, () => this.cluster.resume(name))
    }
  }

  private heal(): void {
    this.act("heal", () => this.cluster.net.heal())
  }

  run(): Result {
    const { cluster, faults } = this
    const { conditions } = cluster.net
    conditions.loss = this.pick([0, 0, 0.05, 0.2])
    for (const name of names) {
      this.start(name)
      cluster.runFor(this.random() / 2)
    }
    cluster.runFor(3)
    while (cluster.world.now < troubled * 1000) {
      this.kinds[Math.floor(this.random() * this.kinds.length)]?.()
      cluster.runFor(this.random() * 3)
    }
    conditions.loss = 0
    this.heal()
    this.resume()
    this.restartEnded()
    cluster.runFor(settles)
    const last = cluster.leaders(cluster.world.now / 1000 - 2)
    const isWell = last.length === 1
    return {
      violations: isWell
        ? cluster.violations
        : [...cluster.violations, `at the end lead: ${last.join(", ") || "none"}`],
      faults,
      logs: cluster.logs,
      terms: new Set(cluster.steps.map(({ fence }) => fence)).size,
      virtualMs: cluster.world.now
    }
  }
}

export const run = (options: Options): Result => new Trial(options).run()
