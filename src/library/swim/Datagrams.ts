/** Passes each message in a received datagram to the module that handles it, and sends the reply. PURE. */
import * as Broadcasts from "./Broadcasts.ts"
import * as Core from "./Core.ts"
import * as DatagramSize from "./DatagramSize.ts"
import * as Direct from "./Direct.ts"
import * as ExitCheck from "./ExitCheck.ts"
import * as Flush from "./Flush.ts"
import * as Items from "./Items.ts"
import * as Leaving from "./Leaving.ts"
import * as LocalMember from "./LocalMember.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Probe from "./Probe.ts"
import * as Recovery from "./Recovery.ts"
import * as RollCall from "./RollCall.ts"
import * as Rumor from "./Rumor.ts"

export const receive = (core: Core.Core, messages: ReadonlyArray<Message.Message>, from: Member.Address): void => {
  for (const message of messages) onMessage(core, message, from)
  Outgoing.flushReply(core, from)
}

const onMessage = (core: Core.Core, message: Message.Message, from: Member.Address): void => {
  switch (message._tag) {
    // Probes
    case "Ping":
      return onPing(core, message, from)
    case "PingReq":
      return Probe.onPingReq(core, message, from)
    case "Ack":
      return onAck(core, message)
    case "Nack":
      return Probe.onNack(core, message.seq)

    // Claims about members
    case "Alive":
      return onAlive(core, message, from)
    case "State":
      return onState(core, message, from)
    case "Suspect":
      return onSuspect(core, message, from)
    case "Dead":
      return onDead(core, message, from)
    case "Left":
      return onLeft(core, message, from)
    case "LeftAck":
      return Leaving.onAck(core, message.bootId, message.from)
    case "Ask":
      return onAsk(core, message, from)
    case "Who":
      return LocalMember.onWho(core)

    // User data
    case "Item":
      return Items.learn(core, message, true)
    case "Broadcast":
      return Broadcasts.receive(core, message)
    case "Skip":
      return Broadcasts.onSkip(core, message)
    case "Want":
      Flush.onReport(core, message)
      return Broadcasts.onWant(core, message)
    case "Have":
      Flush.onReport(core, message)
      return Broadcasts.onHave(core, message)
    case "Direct":
      return Direct.receive(core, message, from)
    case "DirectAck":
      return Direct.onAck(core, message)

    default:
      return Core.reject(core, "unexpected-in-datagram", from)
  }
}

/** Acks a ping. If our table lists the sender as suspect, dead or left, also tells the sender so. If the sender is
 * unknown, asks it to identify itself. */
const onPing = (core: Core.Core, message: Message.Ping, from: Member.Address): void => {
  // Another member may have had this address before, and must not appear to be alive.
  if (message.target !== core.self.id) return Core.reject(core, "ping-for-another", from)

  Outgoing.reply(core, { _tag: "Ack", seq: message.seq, digest: Core.digest(core) })
  for (const have of Broadcasts.heads(core)) Outgoing.reply(core, have)

  if (message.from === core.self.id) return
  if (core.status === "left") return Outgoing.reply(core, Core.selfLeft(core))

  const row = Members.findRun(core.table, message.from, message.bootId)
  const isKnown = row >= 0 && Members.identity(core.table, row).bootId === message.bootId
  if (isKnown && Members.status(core.table, row) === "alive") return Recovery.compare(core, message.digest, row)

  const needsCorrection = isKnown || core.params.corrections
  if (!needsCorrection || !Outgoing.mayRespond(core, from)) return
  Outgoing.reply(core, isKnown ? Rumor.noticeTo(core, row) : { _tag: "Who" })
}

/** All pings share one sequence, so at most one of these modules recognizes the ack. */
const onAck = (core: Core.Core, { digest, seq }: typeof Message.Ack.Type): void => {
  Probe.onAck(core, seq, "datagram")
  RollCall.onAck(core, seq)
  ExitCheck.onAck(core, seq)
  DatagramSize.onAck(core, seq)

  // A relayed ack has its own sequence number, and carries the relay's digest instead of the target's.
  const probe = core.probing.running.get(seq)
  if (probe !== undefined) Recovery.compare(core, digest, probe.row)
}

const onAlive = (core: Core.Core, message: Message.Alive, from: Member.Address): void => {
  // Most gossip repeats what we know, so rule that out before allocating anything.
  if (Members.knows(core.table, message)) return

  const row = Members.findRun(core.table, message.id, message.bootId)
  Rumor.introduce(core, { ...message, status: "alive" }, { from, spread: true, message }, row)
}

const onState = (core: Core.Core, message: Message.State, from: Member.Address): void =>
  Rumor.introduce(core, message, { from, spread: true, since: core.now - message.age, accuser: message.from })

const onSuspect = (core: Core.Core, message: Message.Suspect, from: Member.Address): void => {
  const { suspicions } = core
  const timerBefore = suspicions.lastTimer
  Rumor.claim(core, message, "suspect", { from, spread: true }, message.from)
  if (suspicions.lastTimer === timerBefore) return

  // The message either confirmed a suspicion or started one. A new one needs confirmations, which we may supply.
  const row = Members.find(core.table, message.id)
  if (suspicions.byRow.get(row)?.accusers.length === 1) Probe.maybeConfirm(core, row)
}

const onDead = (core: Core.Core, message: Message.Dead, from: Member.Address): void => {
  const deadBefore = Members.deadCount(core.table)
  Rumor.verdict(core, message, { from, spread: true }, message.from)
  if (Members.deadCount(core.table) > deadBefore) Recovery.retryFailedSoon(core)
}

const onLeft = (core: Core.Core, message: Message.Left, from: Member.Address): void => {
  Rumor.claim(core, message, "left", { from, spread: true })

  // Only the leaving member itself waits for an ack.
  const row = Members.find(core.table, message.id)
  if (!message.own || row < 0 || Members.status(core.table, row) !== "left") return

  // Reply to the packet's source address, which may differ from the advertised one.
  const { bootId } = Members.identity(core.table, row)
  if (bootId === message.bootId) Outgoing.reply(core, { _tag: "LeftAck", bootId, from: core.self.id })
}

/** Responds with newer state for the suspect, if we have any. Otherwise, gossips the suspicion so that the suspect can
 * refute it. */
const onAsk = (core: Core.Core, message: Message.Ask, from: Member.Address): void => {
  if (message.id === core.self.id) return Rumor.claim(core, message, "suspect", { from, spread: true })

  const row = Members.find(core.table, message.id)
  if (row < 0) return

  const known = Members.member(core.table, row)
  const asked = { incarnation: message.incarnation, status: "suspect" } as const
  const knowsBetter = known.bootId !== message.bootId || Member.compareState(known, asked) > 0
  if (knowsBetter) Outgoing.reply(core, Rumor.stateOf(core, row))
  else onSuspect(core, { ...message, _tag: "Suspect" }, from)
}
