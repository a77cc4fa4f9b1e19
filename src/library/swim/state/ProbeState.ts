/** The probes in flight. Only `Probe` writes this state. PURE. */
import type * as Member from "../Member.ts"

export interface ProbeState {
  /** The probes that have not been judged yet, by sequence number. */
  readonly running: Map<number, Probe>
  /** This interval's regular probe. Invariant: it is in `running`. */
  current: Probe | undefined
  /** Probes that ended without an ack, which may still be waiting in the socket. Invariant: they are in `running`. */
  readonly overdue: Array<Probe>
  /** The pings sent on behalf of other members, by our sequence number. */
  readonly relays: Map<number, Relay>
}

export interface Probe {
  readonly seq: number
  /** The target's table row, and its boot ID and incarnation when the probe began. */
  readonly row: number
  readonly bootId: number
  readonly incarnation: number
  /** False for an extra probe, which confirms a suspicion or follows a failed call. */
  readonly regular: boolean
  /** Whether a failed call asked for the probe. See `RollCall.check`. */
  requested: boolean
  /** Whether the target refused the stream. */
  refused: boolean
  sentAt: number
  /** The time until the probe fails, and until relays are tried. Both grow with the health score. */
  readonly interval: number
  readonly timeout: number
  /** Whether any ack has arrived. Invariant: set exactly if one of the next four is. */
  acked: boolean
  /** Whether the target acked before the timeout. */
  direct: boolean
  /** Whether the target acked directly, but after the timeout. */
  late: boolean
  /** Whether a relay passed on an ack. */
  relayed: boolean
  /** Whether the target acked over a stream. */
  streamed: boolean
  /** The table rows of the relays. */
  relays: ReadonlyArray<number>
  /** The sequence number sent to the relays, or 0 if none were used. */
  relaySeq: number
  /** How many relays have reported the target's silence. Invariant: at most one per relay. */
  nacks: number
}

export interface Relay {
  /** The member that asked for the ping, and the sequence number that it expects in the response. */
  readonly origin: Member.Address
  readonly originSeq: number
  acked: boolean
}

export const make = (): ProbeState => ({ running: new Map(), current: undefined, overdue: [], relays: new Map() })
