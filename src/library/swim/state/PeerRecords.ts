/** The records that `Routes`, `Flaps` and `ExitCheck` keep about individual peers. None affects a peer's status. PURE. */
import type * as Member from "../Member.ts"

/** The failed direct probes of one peer. Only `Routes` writes it. */
export interface ProbeFailures {
  /** Consecutive probes without a direct ack, the first of which began at `since`. */
  failed: number
  readonly since: number
  /** Whether the last of them reached the peer through a relay, and over a stream. */
  relayed: boolean
  stream: boolean
  /** Whether `DatagramsLost` has been emitted. */
  reported: boolean
}

/** A member's last failure and quarantine. Only `Flaps` writes it. */
export interface Flap {
  diedAt: number
  /** The duration of the last quarantine, or 0. */
  length: number
  until: number
}

/** The pings of a peer whose address has refused a connection. Only `ExitCheck` writes it. */
export interface ExitCheck {
  readonly peer: Member.Run
  /** Whether the next step sends a ping. */
  isDue: boolean
  /** 0 until the first ping. */
  seq: number
  pingedAt: number
  ackedAt: number
}
