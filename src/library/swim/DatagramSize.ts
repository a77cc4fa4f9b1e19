/** Finds out whether the network drops large datagrams, and if so, lowers their size. PURE.
 *
 * A large retransmission starts a check of the path to its recipient. Each round sends a ping that is padded to
 * `datagramBudget`, and then a plain one, whose ack starts the next round. An ack for a padded ping clears the path. Random
 * loss or an outage affects both kinds, so only a size limit lets the plain pings through again and again.
 *
 * Invariants: M5 (one check at a time, with a bounded number of rounds and no timer), M6 (a padded ping fits the budget). */
import type * as Member from "./Member.ts"
import type * as Message from "./Message.ts"
import type * as Params from "./Params.ts"
import type * as Signal from "./Signal.ts"

/** Fits the smallest MTU that IPv6 allows, 1,280 bytes. It is also the lowest `datagramBudget`. */
export const safe = 1200

/** Even if half of all round trips fail, fewer than one check in 50,000 blames the size. */
const rounds = 16
/** The time from the start of one check to the next, in probe intervals. */
const checkEvery = 5

interface Check {
  readonly peer: Member.Identity
  readonly budget: number
  readonly paddedSeq: number
  readonly plainSeq: number
  readonly datagrams: ReadonlyArray<ReadonlyArray<Message.Message>>
  /** The plain pings that were acked, while no padded one was. Always below `rounds`. */
  acked: number
  sentAt: number
}

/** The path to `peer` drops datagrams of `budget` bytes. */
export interface Finding {
  readonly peer: Member.Identity
  readonly budget: number
}

export interface DatagramSize {
  check: Check | undefined
  /** When the next check may start, and replace an unfinished one. */
  nextAt: number
  /** Applies to all peers, until `datagramBudget` is set below the size that failed. No check starts meanwhile. */
  finding: Finding | undefined
}

/** The parts of the protocol state that this module uses. */
interface Context {
  readonly datagramSize: DatagramSize
  readonly params: Params.Params
  readonly now: number
  readonly overhead: number
  readonly sizeOf: (message: Message.Message) => number
  readonly out: Array<Signal.Output>
}

export const make = (now: number): DatagramSize => ({ check: undefined, nextAt: now, finding: undefined })

/** The size up to which datagrams are filled. */
export const current = ({ datagramSize: { finding }, params }: Context): number =>
  finding !== undefined && params.datagramBudget >= finding.budget ? safe : params.datagramBudget

/** Starts a check if one is due, or resumes one that has lost a plain ping. */
export const verify = (core: Context, peer: Member.Identity, makePing: () => Message.Ping): void => {
  const { datagramSize: self, now, params } = core
  if (current(core) <= safe) return

  if (self.check?.peer.bootId === peer.bootId) {
    if (now - self.check.sentAt >= params.probeTimeout) sendRound(core, self.check)
    return
  }
  if (now < self.nextAt) return

  const padded = makePing()
  const plain = makePing()
  self.nextAt = now + checkEvery * params.probeInterval
  self.check = {
    peer,
    budget: params.datagramBudget,
    paddedSeq: padded.seq,
    plainSeq: plain.seq,
    datagrams: [[padded, padding(core, padded)], [plain]],
    acked: 0,
    sentAt: now
  }
  sendRound(core, self.check)
}

export const onAck = (core: Context, seq: number): void => {
  const self = core.datagramSize
  const { check } = self
  if (seq === check?.paddedSeq) self.check = undefined
  if (seq !== check?.plainSeq) return

  check.acked++
  if (check.acked < rounds) return sendRound(core, check)

  self.check = undefined
  self.finding = { peer: check.peer, budget: check.budget }
}

/** Abandons a check whose budget has been reconfigured. */
const sendRound = (core: Context, check: Check): void => {
  if (check.budget !== core.params.datagramBudget) {
    core.datagramSize.check = undefined
    return
  }

  check.sentAt = core.now
  for (const messages of check.datagrams) core.out.push({ _tag: "Send", to: check.peer.address, messages })
}

/** Fills the rest of a ping's datagram with a broadcast in the recipient's own name, which every release ignores. Its size
 * depends on the codec, so this searches for the largest payload that fits. */
const padding = (core: Context, ping: Message.Ping): Message.Broadcast => {
  const { bootId, target: origin } = ping
  const room = core.params.datagramBudget - core.overhead - core.sizeOf(ping)
  const withPayload = (bytes: number): Message.Broadcast => (
    { _tag: "Broadcast", origin, bootId, lane: 0, seq: 0, kind: "", key: "", payload: new Uint8Array(bytes) }
  )

  let fits = 0
  let exceeds = room
  while (exceeds - fits > 1) {
    const middle = Math.floor((fits + exceeds) / 2)
    if (core.sizeOf(withPayload(middle)) <= room) fits = middle
    else exceeds = middle
  }
  return withPayload(fits)
}
