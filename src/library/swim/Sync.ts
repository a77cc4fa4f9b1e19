/** Synchronizes two members' tables over a stream (push-pull). Entries are hashed into buckets, and only the buckets
 * that differ are transferred. PURE.
 *
 * The initiator sends `SyncDigest` and receives `SyncBuckets`. If any buckets differ, it sends `SyncWant`, and both
 * sides send those buckets' states and items, followed by `SyncEnd`. A joining member instead receives the full
 * table and then announces itself.
 *
 * Invariants: M5 (streams, chunks and buckets are bounded). */
import * as Broadcasts from "./Broadcasts.ts"
import * as Core from "./Core.ts"
import * as Identities from "./Identities.ts"
import * as Items from "./Items.ts"
import * as LocalMember from "./LocalMember.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Newcomers from "./Newcomers.ts"
import * as Probe from "./Probe.ts"
import * as Rumor from "./Rumor.ts"
import * as JoinState from "./state/JoinState.ts"
import { isToSeed, type Stream } from "./state/SyncState.ts"
import * as WallClock from "./WallClock.ts"

/** The target size of a chunk. Sizes are estimated to avoid encoding each entry twice, so this value stays well below
 * the frame size limit in case the estimate is too low. */
const chunkBytes = 32 * 1024
const otherBytes = 192
const maxBuckets = 1024

/** Whether an entry is included in state exchanges. Tombstones that are about to expire are left out, because peers
 * remove them at slightly different times and would otherwise appear to disagree. */
const isExchanged = (core: Core.Core, row: number): boolean =>
  Members.isActive(core.table, row) ||
  Members.age(core.table, row, core.now) < core.params.tombstoneRetention * 0.9

interface Visitor {
  readonly member: (name: number, hash: number, row: number) => void
  readonly item: (name: number, hash: number, item: Message.Item) => void
}

/** Visits every entry included in an exchange. Row -1 is the local member. */
const forEach = (core: Core.Core, each: Visitor): void => {
  const { identities } = core.table
  Members.forEach(core.table, (row) => {
    if (!isExchanged(core, row)) return
    const name = Identities.nameHash(identities, Members.record(core.table, row))
    each.member(name, Members.hash(core.table, row), row)
  })
  each.member(Identities.hashName(core.self.id), Core.selfHash(core), -1)
  for (const item of core.items.values()) {
    each.item(Identities.hashName(item.key), Core.itemHash(item), item)
  }
}

/** Computes the exchange digest from the table's running hash, minus tombstones that are about to expire. */
const wholeDigest = (core: Core.Core): { readonly count: number; readonly hash: number } => {
  const { table } = core
  let low = table.sum
  let high = table.high
  let count = table.size
  const add = (hash: number, sign: 1 | -1): void => {
    low = (low + sign * hash) >>> 0
    high = (high + sign * Members.highOf(hash)) & 0x1fffff
    count += sign
  }

  add(Core.selfHash(core), 1)
  for (const item of core.items.values()) add(Core.itemHash(item), 1)
  if (table.counts[2] + table.counts[3] > 0) {
    Members.forEach(table, (row) => {
      if (!isExchanged(core, row)) add(Members.hash(table, row), -1)
    })
  }

  return { count, hash: high * 2 ** 32 + low }
}

const buckets = (core: Core.Core, count: number): Uint32Array => {
  const sums = new Uint32Array(count)
  const add = (name: number, hash: number): void => {
    const at = name % count
    sums[at] = ((sums[at] ?? 0) + hash) >>> 0
  }
  forEach(core, { member: add, item: add })
  return sums
}

const bucketCount = (entries: number): number => {
  let count = 16
  while (count < maxBuckets && count * 4 < entries) count *= 2
  return count
}

const stateOfSelf = (core: Core.Core): Message.State => {
  const { address, bootId, id, meta, startedAt } = core.self
  return {
    _tag: "State",
    id,
    bootId,
    startedAt,
    address,
    incarnation: core.incarnation,
    status: core.status,
    age: 0,
    meta
  }
}

/** Sends `head`, the requested buckets, the broadcast positions and `SyncEnd`, in bounded chunks. */
const sendStates = (
  core: Core.Core,
  stream: Stream,
  options: {
    readonly head: ReadonlyArray<Message.Message>
    readonly wanted?: (name: number) => boolean
    readonly close: boolean
  }
): void => {
  let chunk: Array<Message.Message> = [...options.head]
  let bytes = 0
  const push = (message: Message.Message): void => {
    bytes += otherBytes + (message._tag === "State" ? message.meta.length : 0)
    if (bytes > chunkBytes) {
      send(core, stream, chunk, false)
      chunk = []
      bytes = 0
    }
    chunk.push(message)
  }

  const { wanted } = options
  if (wanted !== undefined) {
    forEach(core, {
      member: (name, _hash, row) => {
        if (wanted(name)) push(row < 0 ? stateOfSelf(core) : Rumor.state(core, row))
      },
      item: (name, _hash, item) => {
        if (wanted(name)) push(item)
      }
    })
  }
  for (const have of Broadcasts.positions(core)) push(have)

  chunk.push({ _tag: "SyncEnd" })
  stream.sent = true
  send(core, stream, chunk, options.close)
}

const send = (core: Core.Core, stream: Stream, messages: ReadonlyArray<Message.Message>, end: boolean): void => {
  core.out.push({ _tag: "StreamSend", stream: stream.id, messages, end })
}

const countOpen = (core: Core.Core, initiator: boolean): number => {
  let count = 0
  for (const stream of core.streams.open.values()) if (stream.initiator === initiator) count++
  return count
}

const make = (
  core: Core.Core,
  options: Pick<Stream, "id" | "initiator" | "purpose" | "address" | "argument">
): Stream => {
  const stream: Stream = {
    ...options,
    sent: false,
    equal: false,
    // If follow-up exchanges are disabled, a joining member gossips everything it receives, in case peers missed an
    // update.
    quiet: options.purpose === "join" && core.params.settleInterval > 0,
    opened: false,
    joiner: undefined,
    peer: undefined,
    ourselves: false,
    refused: undefined,
    reported: false,
    changed: 0,
    strangers: 0
  }
  core.streams.open.set(stream.id, stream)
  Core.timer(core, core.params.streamTimeout, Core.Kind.stream, stream.id)
  return stream
}

/** Opens a stream for an exchange or a ping. Returns false if too many are open. */
export const open = (core: Core.Core, options: Pick<Stream, "purpose" | "address" | "argument">): boolean => {
  if (countOpen(core, true) >= core.params.maxStreams) return false

  core.streams.lastId += 2
  const stream = make(core, { ...options, id: core.streams.lastId, initiator: true })
  core.out.push({ _tag: "OpenStream", stream: stream.id, to: options.address })
  return true
}

/** Sends the first message on a stream that we opened, or accepts a peer's stream. */
export const onOpened = (core: Core.Core, id: number, remote: Member.Address, initiator: boolean): void => {
  if (!initiator) return accept(core, id, remote)

  // The stream may have timed out while it was connecting.
  const stream = core.streams.open.get(id)
  if (stream === undefined) return void core.out.push({ _tag: "CloseStream", stream: id })

  stream.opened = true
  if (stream.purpose === "ping") return sendPing(core, stream)

  const { count, hash } = wholeDigest(core)
  const join = stream.purpose === "join"
  send(core, stream, [{ _tag: "SyncDigest", from: core.self.id, bootId: core.self.bootId, join, count, hash }], false)
}

const accept = (core: Core.Core, id: number, remote: Member.Address): void => {
  if (countOpen(core, false) >= core.params.maxStreams) {
    core.out.push({ _tag: "CloseStream", stream: id })
    return Core.reject(core, "too-many-streams", remote)
  }

  const stream = make(core, { id, initiator: false, purpose: "accepted", address: remote, argument: 0 })
  stream.opened = true
}

/** Sends the ping of a probe or a roll call, unless that has ended meanwhile. */
const sendPing = (core: Core.Core, stream: Stream): void => {
  const seq = stream.argument
  const probe = core.probing.running.get(seq)
  const target = probe !== undefined && Members.has(core.table, probe.row)
    ? Members.identity(core.table, probe.row).id
    : core.rollCalls.current?.called.get(seq)?.id

  if (target === undefined) close(core, stream)
  else send(core, stream, [Probe.ping(core, seq, target)], false)
}

export const close = (core: Core.Core, stream: Stream): void => {
  forget(core, stream)
  core.out.push({ _tag: "CloseStream", stream: stream.id })
}

/** Removes a stream that has closed. */
export const forget = (core: Core.Core, stream: Stream): void => {
  core.streams.open.delete(stream.id)
}

export const markReported = (stream: Stream): void => {
  stream.reported = true
}

/** Responds to the initiator's digest with our full table, with nothing, or with our bucket hashes. */
const onDigest = (core: Core.Core, stream: Stream, message: Message.SyncDigest): void => {
  if (stream.initiator || stream.sent) return reject(core, stream, "unexpected-digest")

  stream.peer = message.from
  stream.joiner = message.join ? core.newcomers.admitted : undefined

  const { bootId, id: from } = core.self
  const head = (hashes: Uint8Array): Message.Message => ({ _tag: "SyncBuckets", from, bootId, hashes })
  if (message.join) {
    return sendStates(core, stream, { head: [head(new Uint8Array(0))], wanted: () => true, close: true })
  }

  const own = wholeDigest(core)
  if (own.hash === message.hash && own.count === message.count) {
    stream.equal = true
    return sendStates(core, stream, { head: [head(new Uint8Array(0))], close: true })
  }

  const sums = buckets(core, bucketCount(Math.max(own.count, Math.min(message.count, core.params.maxMembers))))
  const hashes = new Uint8Array(sums.length * 4)
  const view = new DataView(hashes.buffer)
  for (let i = 0; i < sums.length; i++) view.setUint32(i * 4, sums[i] ?? 0)
  send(core, stream, [head(hashes)], false)
}

const isPowerOfTwo = (n: number): boolean => n >= 16 && n <= maxBuckets && (n & (n - 1)) === 0

const isWanted = (bits: Uint8Array, count: number) => (name: number): boolean => {
  const at = name % count
  return ((bits[at >> 3] ?? 0) & (1 << (at & 7))) !== 0
}

/** Compares bucket hashes, then sends and requests the buckets that differ. */
const onBuckets = (
  core: Core.Core,
  stream: Stream,
  { bootId, from, hashes }: typeof Message.SyncBuckets.Type
): void => {
  if (!stream.initiator || stream.sent) return reject(core, stream, "unexpected-buckets")

  stream.peer = from
  stream.ourselves = isToSeed(stream) && from === core.self.id && bootId === core.self.bootId
  if (stream.ourselves) return close(core, stream)

  // Without hashes, the peer either agrees with our digest or is about to send its full table.
  const count = hashes.length / 4
  if (count === 0) {
    stream.equal = stream.purpose !== "join"
    return
  }
  if (!isPowerOfTwo(count)) return reject(core, stream, "malformed-buckets")

  const own = buckets(core, count)
  const view = new DataView(hashes.buffer, hashes.byteOffset, hashes.byteLength)
  const bits = new Uint8Array(count >> 3)
  for (let i = 0; i < count; i++) {
    if (view.getUint32(i * 4) !== own[i]) bits[i >> 3] = (bits[i >> 3] ?? 0) | (1 << (i & 7))
  }

  sendStates(core, stream, {
    head: [{ _tag: "SyncWant", buckets: bits, count }],
    wanted: isWanted(bits, count),
    close: true
  })
}

const reject = (core: Core.Core, stream: Stream, reason: string): void => {
  Core.reject(core, reason, stream.address)
  stream.refused = reason
  close(core, stream)
}

/** Handles one message in an exchange. Returns true once the peer has sent everything. */
export const receive = (core: Core.Core, stream: Stream, message: Message.Message): boolean => {
  switch (message._tag) {
    case "SyncDigest":
      onDigest(core, stream, message)
      return false
    case "SyncBuckets":
      onBuckets(core, stream, message)
      return false
    case "SyncWant":
      onWant(core, stream, message)
      return false
    case "State":
      onState(core, stream, message)
      return false
    case "Item":
      Items.learn(core, message, !stream.quiet)
      return false
    case "Have":
      Broadcasts.onHave(core, message)
      return false
    case "SyncEnd":
      return onEnd(core, stream)
    default:
      Core.reject(core, "unexpected-on-stream", stream.address)
      return false
  }
}

const onWant = (core: Core.Core, stream: Stream, { buckets, count }: typeof Message.SyncWant.Type): void => {
  if (stream.initiator || stream.sent) return reject(core, stream, "unexpected-want")
  if (!isPowerOfTwo(count) || buckets.length !== count >> 3) return reject(core, stream, "malformed-want")

  sendStates(core, stream, { head: [], wanted: isWanted(buckets, count), close: true })
}

const onEnd = (core: Core.Core, stream: Stream): boolean => {
  if (stream.peer === undefined) {
    reject(core, stream, "unexpected-end")
    return false
  }

  // Each side had members of its own, so this was more than one member's late join.
  if (stream.strangers > 1 && core.table.active > stream.strangers) {
    Core.notify(core, { _tag: "ClustersMet", members: stream.strangers, through: stream.address })
  }
  return true
}

/** A joining member ends the exchange by introducing itself. */
export const introduceSelf = (core: Core.Core, stream: Stream): void => {
  stream.sent = true
  send(core, stream, [stateOfSelf(core), { _tag: "SyncEnd" }], true)
}

/** An upper bound on the time for the whole cluster to learn of a new member, in milliseconds. */
const newcomerFor = 60_000

/** Whether a live member has been running for so long that we should know it by now. If we do not, it must come from
 * another cluster. */
const isStranger = (core: Core.Core, { id, startedAt, status }: Message.State): boolean =>
  JoinState.isSettled(core.joining) && id !== core.self.id && Member.isActive(status) &&
  Core.wallTime(core) - startedAt > newcomerFor

/** Each member that passes an entry on can round its age up by 100 ms, so this allows for ten of them. */
const ageError = 1000

/** Whether a member was alive before this process started. Unlike start times, ages do not depend on wall clocks. */
const predatesUs = (core: Core.Core, { age, status }: Message.State): boolean =>
  status === "alive" && age > core.now - core.createdAt + ageError

const compareClocks = (core: Core.Core, startedAt: number): void => {
  const own = Core.wallTime(core)
  if (WallClock.learn(core.wall, core.now, startedAt)) {
    Core.notify(core, { _tag: "ClockDiffers", own, cluster: startedAt })
  }
}

/** Applies a state from an exchange. */
const onState = (core: Core.Core, stream: Stream, message: Message.State): void => {
  if (isToSeed(stream)) compareClocks(core, message.startedAt)
  // The peer keeps tombstones for longer than we do.
  if (!Member.isActive(message.status) && message.age >= core.params.tombstoneRetention) return
  if (isStranger(core, message) && Members.find(core.table, message.id) < 0) stream.strangers++
  if (predatesUs(core, message)) LocalMember.markLatecomer(core)

  const outputsBefore = core.out.length
  const source: Rumor.Source = { spread: !stream.quiet, since: core.now - message.age, accuser: message.from }
  Rumor.merge(core, message, source, stream.peer ?? core.self.id)
  if (stream.joiner !== undefined && message.id === stream.peer) Newcomers.admit(core, message, stream.joiner)

  // Every change that matters emits an event.
  if (core.out.length > outputsBefore) stream.changed++
}
