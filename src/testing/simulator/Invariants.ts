/** Checks invariants M1, M2, M3, M5 and M6 as a simulation runs. M4 and M7 apply to whole runs, so `Trial` and
 * `Experiment` check those. `Delivery` checks M8. PURE. */
import * as Member from "../../library/swim/Member.ts"
import * as Members from "../../library/swim/Members.ts"
import type * as Swim from "../../library/swim/Swim.ts"
import type * as SimNode from "./SimNode.ts"
import type { Observer } from "./Simulation.ts"
import * as StateInvariants from "./StateInvariants.ts"

/** Identifies a membership invariant. */
export type Id = "M1" | "M2" | "M3" | "M4" | "M5" | "M6" | "M7" | "M8"

/** An invariant violation. `at` is in virtual milliseconds. */
export interface Violation {
  readonly invariant: Id
  readonly at: number
  readonly what: string
}

/** An observer's latest view of a peer. */
interface ObservedState {
  readonly bootId: number
  readonly incarnation: number
  readonly rank: number
  /** When the observer may drop this entry, by its own clock. */
  readonly until: number
}

/** The checker's state for one process. */
interface ProcessState {
  readonly node: SimNode.SimNode
  readonly swim: Swim.Swim
  readonly held: Map<Member.MemberId, ObservedState>
  incarnation: number
  now: number
  /** Maps each active peer's table row to the period of its last probe, oldest first. Undefined for all but the first
   * `maxProbers` members. */
  readonly probed: Map<number, { period: number; readonly bootId: number }> | undefined
  period: number
  maxPeers: number
  current: unknown
  steps: number
}

const maxViolations = 20
/** The number of members whose probe order is checked. */
const maxProbers = 64
const relays = 1024
const probes = 64
const answered = 4096
const items = 32
const pairs = 4096

/** A simulation observer that records invariant violations. */
export class Invariants implements Observer {
  readonly violations: Array<Violation> = []
  private readonly watches: Array<ProcessState | undefined> = []
  private readonly boots = new Map<number, Swim.Swim>()
  private readonly budget: number
  private world: { readonly now: number } | undefined

  /** `budget` is the maximum datagram size, in bytes. */
  constructor(budget: number) {
    this.budget = budget
  }

  attach(world: { readonly now: number }): void {
    this.world = world
  }

  violate(invariant: Id, what: string): void {
    if (this.violations.length < maxViolations) this.violations.push({ invariant, at: this.world?.now ?? 0, what })
  }

  readonly onBoot = (node: SimNode.SimNode, swim: Swim.Swim): void => {
    swim.table.journal = []
    this.boots.set(swim.self.bootId, swim)
    this.watches[node.index] = {
      node,
      swim,
      held: new Map(),
      incarnation: 0,
      now: swim.now,
      probed: node.index < maxProbers ? new Map() : undefined,
      period: 0,
      maxPeers: 0,
      current: undefined,
      steps: 0
    }
  }

  readonly onStep = (node: SimNode.SimNode, swim: Swim.Swim): void => {
    const watch = this.watches[node.index]
    if (watch === undefined) return
    if (swim.incarnation < watch.incarnation) {
      this.violate("M2", `${node.id} lowered its own incarnation from ${watch.incarnation} to ${swim.incarnation}`)
    }
    watch.incarnation = swim.incarnation

    const broken = swim.now < watch.now ? "has gone back in time" : StateInvariants.findViolation(swim)
    if (broken !== undefined) this.violate("M5", `${node.id} ${broken}`)
    watch.now = swim.now

    const { journal } = swim.table
    if (journal !== undefined && journal.length > 0) {
      for (const row of journal) this.onChange(watch, row)
      journal.length = 0
    }
    if (watch.probed !== undefined && swim.probing.current !== watch.current) this.onPeriod(watch)
    if ((watch.steps++ & 15) === 0) this.checkBounds(watch)
  }

  readonly onSend = (node: SimNode.SimNode, bytes: number): void => {
    if (bytes > this.budget) this.violate("M6", `${node.id} sent ${bytes} bytes in one datagram`)
  }

  private onChange(watch: ProcessState, row: number): void {
    const { node, swim } = watch
    if (watch.probed !== undefined) this.onActivity(watch, row)
    if (!Members.has(swim.table, row)) return
    const { bootId, id, incarnation, status } = Members.member(swim.table, row)
    const rank = Member.rankOf(status)
    const held = watch.held.get(id)
    if (held !== undefined && held.bootId === bootId && swim.now < held.until) {
      if (incarnation < held.incarnation || (incarnation === held.incarnation && rank < held.rank)) {
        const before = `${Member.statusOf(held.rank)}(${held.incarnation})`
        this.violate("M1", `${node.id} sees ${id} as ${status}(${incarnation}) after ${before}`)
      }
    }
    const until = Members.isActive(swim.table, row)
      ? Infinity
      : swim.now + swim.params.tombstoneRetention - Members.age(swim.table, row, swim.now)
    watch.held.set(id, { bootId, incarnation, rank, until })
    const own = this.boots.get(bootId)
    if (own === undefined || incarnation > own.incarnation) {
      const truth = own === undefined ? "never ran" : `has only reached incarnation ${own.incarnation}`
      this.violate("M2", `${node.id} sees ${id} at incarnation ${incarnation}, but that process ${truth}`)
    }
  }

  /** Starts tracking probes of a peer when it becomes active, and stops when it becomes inactive. */
  private onActivity(watch: ProcessState, row: number): void {
    const { probed, swim } = watch
    if (probed === undefined) return
    if (!Members.isActive(swim.table, row)) {
      probed.delete(row)
      return
    }
    const { bootId } = Members.identity(swim.table, row)
    if (probed.get(row)?.bootId === bootId) return
    probed.delete(row)
    probed.set(row, { period: watch.period, bootId })
    watch.maxPeers = Math.max(watch.maxPeers, swim.table.active)
  }

  /** At the start of a probe period, checks that no peer has gone too long without being probed (M3). */
  private onPeriod(watch: ProcessState): void {
    const { probed, swim } = watch
    const { current } = swim.probing
    watch.current = current
    if (current === undefined || probed === undefined) return
    // The initial members never appear as changes, so start tracking them in the first period.
    if (watch.period === 0) Members.forEach(swim.table, (row) => this.onActivity(watch, row))
    watch.period++
    probed.delete(current.row)
    probed.set(current.row, { period: watch.period, bootId: current.bootId })
    for (const [row, { period }] of probed) {
      const waited = watch.period - period
      if (waited > 2 * watch.maxPeers - 1) {
        const { id } = Members.identity(swim.table, row)
        this.violate(
          "M3",
          `${watch.node.id} has not probed ${id} for ${waited} periods, despite having at most ${watch.maxPeers} peers`
        )
        probed.delete(row)
      }
      return
    }
  }

  private checkBounds({ node, swim }: ProcessState): void {
    const { params, table } = swim
    const bounds: ReadonlyArray<readonly [string, number, number]> = [
      ["probes", swim.probing.running.size, probes],
      ["relays", swim.probing.relays.size, relays],
      ["suspicions", swim.suspicions.byRow.size, table.size],
      ["streams", swim.streams.open.size, 2 * params.maxStreams],
      ["timers", swim.timers.size, 2048 + 64 * table.size],
      ["members", table.size, params.maxMembers],
      ["updates", swim.updates.byKey.size, params.maxMembers + 64],
      ["broadcast bytes", swim.broadcasts.bytes, params.broadcastBytes],
      ["burst bytes", swim.burst.bytes, params.broadcastBytes],
      ["answered peers", swim.outgoing.answeredAt.size, answered],
      ["items", swim.items.size, items],
      ["lanes", swim.log.lanes.size, swim.log.maxLanes],
      ["outboxes", swim.direct.outboxes.size, pairs],
      ["inboxes", swim.direct.inboxes.size, pairs]
    ]
    for (const { entries, keys, origin } of swim.log.recent) {
      if (keys.size > entries.size) {
        this.violate("M5", `${node.id} leaked the keys of evicted broadcasts from ${origin}`)
      }
    }
    for (const [what, size, most] of bounds) {
      if (size > most) this.violate("M5", `${node.id} has ${size} ${what}, over the limit of ${most}`)
    }
  }
}
