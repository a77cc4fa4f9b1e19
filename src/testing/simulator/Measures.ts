/** Measures how often healthy members are declared dead, and how long each change takes to reach every running
 * member. Times are in milliseconds. PURE. */
import type * as Swim from "../../library/swim/Swim.ts"
import type * as Plan from "./Plan.ts"
import type * as SimNode from "./SimNode.ts"
import type { Observer, Simulation } from "./Simulation.ts"

/** The kinds of change whose propagation is measured. */
export type Kind = "crash" | "join" | "leave" | "update" | "broadcast"

/** A change that is still propagating. */
interface Change {
  readonly kind: Kind
  readonly subject: SimNode.SimNode
  readonly since: number
  /** When propagation began. For a join, this is the first contact with a seed. */
  begun: number
  firstSuspected: number
  firstKnown: number
  lastKnown: number
  /** A bit set of the members that have seen the change. */
  readonly knowing: Uint32Array
  known: number
  readonly times: Array<number>
  /** The number of members expected to see the change. It lets `know` skip the full completion check until enough
   * members have seen the change. */
  readonly expected: number
}

/** A snapshot of how well the members' views agree. */
export interface Point {
  /** Elapsed virtual time, in milliseconds. */
  readonly at: number
  /** The fraction of running members that share the most common view. */
  readonly agreed: number
  /** The number of distinct views. */
  readonly views: number
  /** The average number of active peers per running member. */
  readonly alive: number
}

/** Actions that change connectivity. */
const paths: ReadonlySet<Plan.Action["_tag"]> = new Set(["Partition", "Cut", "Isolate", "Heal"])

/** Samples by measurement name, in milliseconds. */
export type Samples = Record<string, Array<number>>

const knows = ({ knowing }: Change, index: number): boolean => ((knowing[index >> 5] ?? 0) & (1 << (index & 31))) !== 0

/** A simulation observer that collects one run's measurements. */
export class Measures implements Observer {
  readonly samples: Samples = {}
  /** How many times a healthy member was declared dead. `falseDeathViews` counts the same events, but once for each
   * member that saw the healthy member as dead. */
  falseDeaths = 0
  falseDeathViews = 0
  /** The number of `Suspected` events across all members. */
  suspicions = 0
  readonly points: Array<Point> = []
  /** The last time any member learned of a change. */
  lastKnown = 0
  private sim: Simulation | undefined
  private readonly byBoot = new Map<number, Change>()
  private readonly open = new Set<Change>()
  private readonly broadcasts = new Map<string, Change>()
  private readonly anomalous: Set<number>
  /** When connectivity last changed. */
  private pathsChanged = -Infinity
  private readonly nodesByBoot = new Map<number, SimNode.SimNode>()
  /** Whether each declared failure was a false positive, keyed by boot ID and incarnation. */
  private readonly deaths = new Map<string, boolean>()

  constructor(plan: Plan.Plan) {
    this.anomalous = new Set(plan.anomalous)
  }

  attach(sim: Simulation): void {
    this.sim = sim
  }

  /** Whether every change so far has reached all members. */
  get settled(): boolean {
    return this.open.size === 0
  }

  readonly onBoot = (node: SimNode.SimNode, swim: Swim.Swim): void => {
    this.nodesByBoot.set(swim.self.bootId, node)
    if (this.sim !== undefined && this.sim.now > 0) this.follow("join", node, swim.self.bootId)
  }

  readonly onAction = (action: Plan.Action): void => {
    if (action._tag === "Crash" || action._tag === "Leave") {
      const kind = action._tag === "Crash" ? "crash" : "leave"
      for (const index of action.nodes) this.follow(kind, this.node(index))
    }
    if (action._tag === "SetMeta") this.follow("update", this.node(action.node))
    if (paths.has(action._tag)) this.pathsChanged = this.now

    // A change may now be complete if the only members that had not seen it are gone.
    if (action._tag === "Start") return
    for (const change of this.open) this.check(change)
  }

  readonly onEvent = (node: SimNode.SimNode, event: Swim.Event): void => {
    switch (event._tag) {
      case "Suspected":
        return this.onSuspected(node, event.member.bootId)
      case "Failed":
        return this.onFailed(node, event.member)
      case "Left":
        return this.learned(node, event.member.bootId, "leave")
      case "Joined":
        return this.learned(node, event.member.bootId, "join")
      case "Replaced": {
        this.learned(node, event.previous.bootId, "crash")
        return this.learned(node, event.member.bootId, "join")
      }
      case "Updated":
        return this.learned(node, event.member.bootId, "update")
      case "JoinDone":
        return this.onJoinDone(node)
      case "Delivered":
        return this.onDelivered(node, event.broadcast)
      case "LeaveDone": {
        for (const change of this.open) this.check(change)
        return
      }
      default:
        return
    }
  }

  private node(index: number): SimNode.SimNode | undefined {
    return this.sim?.nodes[index]
  }

  private nobody(): Uint32Array {
    return new Uint32Array(((this.sim?.nodes.length ?? 0) >> 5) + 1)
  }

  private expected(subject: SimNode.SimNode): number {
    return (this.sim?.running ?? 0) - (subject.up && !subject.left ? 1 : 0)
  }

  private get now(): number {
    return this.sim?.now ?? 0
  }

  private follow(kind: Kind, subject: SimNode.SimNode | undefined, bootId = subject?.swim?.self.bootId): void {
    if (subject === undefined || bootId === undefined) return
    const before = this.byBoot.get(bootId)
    if (before !== undefined) this.close(before)
    this.byBoot.set(bootId, this.track(kind, subject))
  }

  private track(kind: Change["kind"], subject: Change["subject"]): Change {
    const change: Change = {
      kind,
      subject,
      since: this.now,
      begun: this.now,
      firstSuspected: -1,
      firstKnown: -1,
      lastKnown: -1,
      knowing: this.nobody(),
      known: 0,
      times: [],
      expected: this.expected(subject)
    }
    this.open.add(change)
    return change
  }

  private onSuspected(node: SimNode.SimNode, bootId: number): void {
    this.suspicions++
    const change = this.byBoot.get(bootId)
    if (change === undefined || change.kind !== "crash" || change.firstSuspected >= 0) return
    change.firstSuspected = this.now
    if (node.up) this.sample("crash.suspected", this.now - change.since)
  }

  private onFailed(node: SimNode.SimNode, member: { readonly bootId: number; readonly incarnation: number }): void {
    const change = this.byBoot.get(member.bootId)
    if (change?.kind === "crash") return this.learned(node, member.bootId, "crash")
    const subject = this.nodesByBoot.get(member.bootId)
    if (subject === undefined) return
    const death = `${member.bootId}/${member.incarnation}`
    let isFalse = this.deaths.get(death)
    if (isFalse === undefined) {
      isFalse = this.isWell(node, subject, member.bootId)
      this.deaths.set(death, isFalse)
      if (isFalse) this.falseDeaths++
    }
    if (isFalse) this.falseDeathViews++
  }

  /** Whether the process is healthy and has been reachable in both directions for the last probe interval. */
  private isWell(observer: SimNode.SimNode, subject: SimNode.SimNode, bootId: number): boolean {
    if (!subject.up || subject.paused || subject.swim?.self.bootId !== bootId) return false
    if (this.sim !== undefined && this.now - this.pathsChanged < this.sim.params.probeInterval) return false
    if (this.anomalous.has(subject.index)) return false
    return this.sim?.reaches(observer, subject) === true && this.sim.reaches(subject, observer)
  }

  private onJoinDone(node: SimNode.SimNode): void {
    const { swim } = node
    const change = swim === undefined ? undefined : this.byBoot.get(swim.self.bootId)
    if (change === undefined || change.kind !== "join") return
    // Measure propagation from the first contact, not from process start.
    if (change.known === 0) change.begun = this.now
    this.sample("join.contact", this.now - change.since)
  }

  private learned(node: SimNode.SimNode, bootId: number, kind: Kind): void {
    const change = this.byBoot.get(bootId)
    if (change !== undefined && change.kind === kind) this.know(node, change)
  }

  private know(node: SimNode.SimNode, change: Change): void {
    if (knows(change, node.index)) return
    const word = node.index >> 5
    change.knowing[word] = (change.knowing[word] ?? 0) | (1 << (node.index & 31))
    change.known++
    if (change.firstKnown < 0) {
      change.firstKnown = this.now
      this.sample(`${change.kind}.first`, this.now - change.begun)
    }
    change.lastKnown = this.now
    this.lastKnown = this.now
    change.times.push(this.now - change.begun)
    if (change.known >= change.expected) this.check(change)
  }

  /** If every running member has seen a change, records its propagation times and stops tracking it. */
  private check(change: Change): void {
    if (this.sim === undefined || !this.open.has(change)) return
    // Ignore members that started after the change.
    for (const { bootedAt, index, left, up } of this.sim.nodes) {
      if (up && !left && index !== change.subject.index && bootedAt <= change.since && !knows(change, index)) {
        return
      }
    }
    this.open.delete(change)
    if (change.known === 0) return
    this.sample(`${change.kind}.all`, change.lastKnown - change.begun)
    this.sample(`${change.kind}.spread`, change.lastKnown - change.firstKnown)
    for (const time of change.times) this.sample(`${change.kind}.member`, time)
  }

  /** Stops tracking a change that a later one has superseded. */
  private close(change: Change): void {
    if (this.open.delete(change)) this.sample(`${change.kind}.overtaken`, this.now - change.begun)
  }

  private onDelivered(node: SimNode.SimNode, broadcast: { readonly bootId: number; readonly seq: number }): void {
    const key = `${broadcast.bootId}/${broadcast.seq}`
    const change = this.broadcasts.get(key)
    if (change !== undefined) return this.know(node, change)
    const subject = this.nodesByBoot.get(broadcast.bootId)
    if (subject === undefined) return
    this.broadcasts.set(key, this.track("broadcast", subject))
  }

  /** The number of changes that have not yet reached every running member. */
  get unfinished(): number {
    return this.open.size
  }

  /** Compares all members' views. Cheap enough to call every few virtual milliseconds. */
  look(): Point {
    const views = new Map<number, number>()
    let most = 0
    let running = 0
    let alive = 0
    for (const node of this.sim?.nodes ?? []) {
      if (!node.up || node.left || node.swim === undefined) continue
      running++
      alive += node.swim.table.active
      const view = this.sim?.viewOf(node) ?? 0
      const count = (views.get(view) ?? 0) + 1
      views.set(view, count)
      most = Math.max(most, count)
    }
    return {
      at: this.now,
      agreed: running === 0 ? 1 : most / running,
      views: views.size,
      alive: alive / Math.max(1, running)
    }
  }

  sample(name: string, value: number): void {
    const known = this.samples[name]
    if (known === undefined) this.samples[name] = [value]
    else known.push(value)
  }
}
