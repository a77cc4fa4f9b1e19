/** Passes each event of a stream to the module that opened it. A stream carries either one ping or a state exchange. PURE. */
import * as Core from "./Core.ts"
import * as Join from "./Join.ts"
import * as Judge from "./Judge.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Probe from "./Probe.ts"
import * as Recovery from "./Recovery.ts"
import * as RollCall from "./RollCall.ts"
import type * as Signal from "./Signal.ts"
import type * as ProbeState from "./state/ProbeState.ts"
import type { Stream } from "./state/SyncState.ts"
import * as Suspicion from "./Suspicion.ts"
import * as Sync from "./Sync.ts"

type Of<Tag extends Signal.Input["_tag"]> = Extract<Signal.Input, { readonly _tag: Tag }>

export const handle = (core: Core.Core, event: Of<"StreamOpened" | "StreamReceived" | "StreamClosed">): void => {
  if (event._tag === "StreamOpened") return Sync.onOpened(core, event.stream, event.remote, event.initiator)

  const stream = core.streams.open.get(event.stream)
  if (stream === undefined) return
  if (event._tag === "StreamClosed") return onClosed(core, stream, event)

  for (const message of event.messages) onMessage(core, stream, message)
  // A stream's remote address may not accept datagrams.
  Outgoing.discardReply(core)
}

/** Repeats a probe's ping over a stream, in case only datagrams are being lost. */
export const ping = (core: Core.Core, probe: ProbeState.Probe): void => {
  const { address } = Members.identity(core.table, probe.row)
  Sync.open(core, { purpose: "ping", address, argument: probe.seq })
}

/** Dials the suspects that a peer has just declared dead, to see whether they have exited. Half of the streams stay free
 * for state exchanges. */
export const dialSuspects = (core: Core.Core): void => {
  for (const { row, verdictSeq } of Suspicion.takeUndialed(core)) {
    const hasRoom = 2 * core.streams.open.size < core.params.maxStreams
    if (verdictSeq === undefined || !hasRoom || !core.params.streamPing || !core.suspicions.byRow.has(row)) continue

    Sync.open(core, { purpose: "ping", address: Members.identity(core.table, row).address, argument: verdictSeq })
  }
}

const onMessage = (core: Core.Core, stream: Stream, message: Message.Message): void => {
  // An earlier message in the same chunk may have closed the stream.
  if (!core.streams.open.has(stream.id)) return

  if (message._tag === "Ping" && !stream.initiator) return onPing(core, stream, message)
  if (message._tag === "Ack" && stream.purpose === "ping") return onAck(core, stream, message)
  onExchange(core, stream, message)
}

const onPing = (core: Core.Core, stream: Stream, { seq, target }: Message.Ping): void => {
  if (target !== core.self.id) return Sync.close(core, stream)

  const ack: Message.Message = { _tag: "Ack", seq, digest: Core.digest(core) }
  core.out.push({ _tag: "StreamSend", stream: stream.id, messages: [ack], end: true })
}

const onAck = (core: Core.Core, stream: Stream, { seq }: typeof Message.Ack.Type): void => {
  Probe.onAck(core, seq, "stream")
  RollCall.onAck(core, seq)
  Sync.close(core, stream)
}

const onExchange = (core: Core.Core, stream: Stream, message: Message.Message): void => {
  const isComplete = Sync.receive(core, stream, message)
  if (isComplete) Join.onPeerState(core, stream)

  const hasOutcome = isComplete || stream.ourselves || stream.refused !== undefined
  if (!hasOutcome || !awaitsOutcome(stream)) return

  if (isComplete && stream.purpose === "join" && !stream.sent) Join.onSeedTable(core, stream)
  if (isComplete && stream.equal) Sync.close(core, stream)
  report(core, stream, stream.refused)
}

const onClosed = (core: Core.Core, stream: Stream, { error, refused, resolved = [] }: Of<"StreamClosed">): void => {
  Sync.forget(core, stream)

  // The caller looked up a seed's host name instead of connecting.
  if (resolved.length > 0) return Join.onResolved(core, stream, resolved)

  if (refused === true && stream.purpose === "ping") {
    Probe.onRefused(core, stream.argument)
    RollCall.onRefused(core, stream.argument)
    Judge.onRefused(core, stream.argument)
  }
  if (awaitsOutcome(stream)) report(core, stream, error ?? "closed", refused)
}

export const onTimeout = (core: Core.Core, id: number): void => {
  const stream = core.streams.open.get(id)
  if (stream === undefined) return

  Sync.close(core, stream)
  if (awaitsOutcome(stream)) report(core, stream, "timeout")
}

const awaitsOutcome = (stream: Stream): boolean => stream.initiator && !stream.reported

/** Reports the outcome of an exchange that we initiated. */
const report = (core: Core.Core, stream: Stream, error: string | undefined, isRefused?: boolean): void => {
  Sync.markReported(stream)
  Join.onOutcome(core, stream, error, isRefused)
  if (error === undefined) Recovery.onExchanged(core, stream)
}
