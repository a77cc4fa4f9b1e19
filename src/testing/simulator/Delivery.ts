/** Checks the delivery contract for broadcasts (M8) against a record of what every process published and received.
 * PURE. */
import * as Member from "../../library/swim/Member.ts"
import type * as Message from "../../library/swim/Message.ts"
import * as Outgoing from "../../library/swim/Outgoing.ts"
import * as JoinState from "../../library/swim/state/JoinState.ts"
import * as Swim from "../../library/swim/Swim.ts"
import type { Action } from "./Plan.ts"
import type { SimNode } from "./SimNode.ts"
import type { Observer } from "./Simulation.ts"

interface Process {
  readonly node: SimNode
  readonly swim: Swim.Swim
  readonly startedAt: number
  /** When the process became ready, or `Infinity`. */
  joinedAt: number
  gaps: number
  /** When the process last reported a gap. */
  gapAt: number
  /** The latest broadcast received from each sender name and lane. */
  readonly latest: Map<string, Published>
  /** The processes that it considered live when it announced its leave. */
  peers: ReadonlyArray<Process> | undefined
  hasLeft: boolean
}

interface Published {
  readonly name: string
  /** The position among all broadcasts of the run. */
  readonly index: number
  readonly at: number
  readonly sender: Process
  readonly receivers: Set<Process>
}

const isRunning = ({ node, swim }: Process): boolean => node.up && node.swim === swim && swim.status === "alive"

/** Whether a process has neither received a broadcast that was meant for it nor reported a gap since. */
const lacks = (member: Process, { at, receivers }: Published): boolean =>
  isRunning(member) && member.joinedAt < at && member.gapAt < at && !receivers.has(member)

export class Delivery implements Observer {
  private readonly processes = new Map<Swim.Swim | undefined, Process>()
  private readonly published = new Map<string, Published>()
  private readonly violate: (what: string) => void
  private hasPaused = false
  private world: { readonly now: number } = { now: 0 }

  constructor(violate: (what: string) => void) {
    this.violate = violate
  }

  attach(world: { readonly now: number }): void {
    this.world = world
  }

  readonly onBoot = (node: SimNode, swim: Swim.Swim): void => {
    const { bootedAt: startedAt } = node
    const fresh = { gaps: 0, gapAt: -1, latest: new Map(), peers: undefined, hasLeft: false }
    this.processes.set(swim, { node, swim, startedAt, joinedAt: startedAt, ...fresh })
  }

  readonly onAction = ({ _tag }: Action): void => {
    this.hasPaused ||= _tag === "Pause"
  }

  readonly onStep = (_: SimNode, swim: Swim.Swim): void => {
    const member = this.processes.get(swim)
    if (member === undefined) return
    if (swim.gaps > member.gaps) member.gapAt = this.world.now
    member.gaps = swim.gaps
    if (swim.status === "left") member.peers ??= this.peersOf(member)
    const isWaiting = swim.status === "left" || JoinState.isWaiting(swim.joining)
    member.joinedAt = isWaiting ? Infinity : Math.min(member.joinedAt, this.world.now)
  }

  readonly onEvent = (node: SimNode, event: Swim.Event): void => {
    const member = this.processes.get(node.swim)
    if (member === undefined) return
    if (event._tag === "Delivered") this.onDelivered(member, event.broadcast)
    if (event._tag !== "LeaveDone" || member.hasLeft) return
    member.hasLeft = true
    if (event.unconfirmed === undefined) this.onFlushed(member)
  }

  /** Describes a broadcast that a running process still lacks, although a process that has it is running too. */
  missing(): string | undefined {
    for (const event of this.published.values()) {
      if (![...event.receivers].some(isRunning)) continue
      for (const member of this.processes.values()) {
        if (lacks(member, event)) return `${member.node.id} neither received ${event.name} nor reported a gap`
      }
    }
    return undefined
  }

  private onDelivered(member: Process, { bootId, lane, origin, seq }: Message.Broadcast): void {
    const { node, startedAt, swim } = member
    const name = `broadcast ${lane}.${seq} of ${origin} (boot ID ${bootId})`
    const event = this.published.get(name) ??
      { name, index: this.published.size, at: this.world.now, sender: member, receivers: new Set() }
    this.published.set(name, event)
    const latest = member.latest.get(`${lane}${origin}`)
    if (event.receivers.has(member)) this.violate(`${node.id} received ${name} twice`)
    else if (latest !== undefined && latest.index > event.index) {
      this.violate(`${node.id} received ${name} after ${latest.name}`)
    }
    // Members cannot measure the time that a broadcast spends on the network, or in the socket during a brief pause.
    const { probeInterval, probeTimeout } = swim.params
    if (event.at < startedAt - probeTimeout - (this.hasPaused ? probeInterval + probeTimeout : 0)) {
      this.violate(`${node.id} received ${name}, published ${Math.round(startedAt - event.at)} ms before it started`)
    }
    event.receivers.add(member)
    member.latest.set(`${lane}${origin}`, event)
  }

  private peersOf({ swim }: Process): ReadonlyArray<Process> {
    const live = Swim.members(swim).filter(({ status }) => Member.isActive(status)).map(({ bootId }) => bootId)
    return [...this.processes.values()].filter((other) => live.includes(other.swim.self.bootId))
  }

  /** A leave that reports no problem must have handed every recent broadcast to the sender's peers. */
  private onFlushed(sender: Process): void {
    const { node, swim } = sender
    const known = sender.peers ?? this.peersOf(sender)
    const peers = JoinState.isWaiting(swim.joining) ? [...this.processes.values()] : known
    if (known.length > Outgoing.smallCluster) return
    for (const event of this.published.values()) {
      if (event.sender !== sender || this.world.now - event.at > swim.params.broadcastAge / 2) continue
      const peer = peers.find((peer) => lacks(peer, event))
      if (peer !== undefined) return this.violate(`${node.id} left silently before ${peer.node.id} had ${event.name}`)
    }
  }
}
