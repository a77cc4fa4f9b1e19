/** Synchronizes two members' tables over a stream (push-pull). Entries are hashed into buckets, and only the buckets
 * that differ are transferred. PURE.
 *
 * The initiator sends `SyncDigest` and receives `SyncBuckets`. If any buckets differ, it sends `SyncWant`, and both
 * sides send those buckets' states and items, followed by `SyncEnd`. A joining member instead receives the full
 * table and then announces itself.
 *
 * Invariants: M1 (enforced by `Rumor`), M5 (streams, chunks and buckets are bounded). */
import * as Broadcasts from "./Broadcasts.ts"
import * as Core from "./Core.ts"
import * as Identities from "./Identities.ts"
import * as Items from "./Items.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Newcomers from "./Newcomers.ts"
import * as Rumor from "./Rumor.ts"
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
  each.member(
    Identities.hashName(core.self.id),
    Core.selfHash(core),
    -1
  )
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
  return { count, hash: high * 4294967296 + low }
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
  stream: Core.Stream,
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
      core.out.push({ _tag: "StreamSend", stream: stream.id, messages: chunk, end: false })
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
  core.out.push({ _tag: "StreamSend", stream: stream.id, messages: chunk, end: options.close })
}

const send = (core: Core.Core, stream: Core.Stream, messages: ReadonlyArray<Message.Message>, end: boolean): void => {
  core.out.push({ _tag: "StreamSend", stream: stream.id, messages, end })
}

const countOpen = (core: Core.Core, initiator: boolean): number => {
  let count = 0
  for (const stream of core.streams.values()) if (stream.initiator === initiator) count++
  return count
}

const make = (
  core: Core.Core,
  options: Pick<Core.Stream, "id" | "initiator" | "purpose" | "address" | "argument">
): Core.Stream => {
  const stream: Core.Stream = {
    ...options,
    sent: false,
    received: false,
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
  core.streams.set(stream.id, stream)
  Core.timer(core, core.params.streamTimeout, Core.Kind.stream, stream.id)
  return stream
}

/** Opens a stream for an exchange or a ping. Returns `undefined` if too many are open. */
export const open = (
  core: Core.Core,
  options: Pick<Core.Stream, "purpose" | "address" | "argument">
): Core.Stream | undefined => {
  if (countOpen(core, true) >= core.params.maxStreams) return undefined
  core.stream += 2
  const stream = make(core, { ...options, id: core.stream, initiator: true })
  core.out.push({ _tag: "OpenStream", stream: stream.id, to: options.address })
  return stream
}

export const onOpened = (core: Core.Core, id: number, remote: Member.Address, initiator: boolean): void => {
  if (!initiator) {
    if (countOpen(core, false) >= core.params.maxStreams) {
      core.out.push({ _tag: "CloseStream", stream: id })
      return Core.reject(core, "too-many-streams", remote)
    }
    make(core, { id, initiator: false, purpose: "accepted", address: remote, argument: 0 }).opened = true
    return
  }
  const stream = core.streams.get(id)
  if (stream === undefined) {
    core.out.push({ _tag: "CloseStream", stream: id })
    return
  }
  stream.opened = true
  if (stream.purpose === "ping") {
    const probe = core.probes.get(stream.argument)
    const target = probe !== undefined && Members.has(core.table, probe.row)
      ? Members.identity(core.table, probe.row).id
      : core.rollCall?.called.get(stream.argument)?.id
    if (target === undefined) return close(core, stream)
    const { bootId, id: from } = core.self
    const digest = Core.digest(core)
    return send(core, stream, [{ _tag: "Ping", seq: stream.argument, target, from, bootId, digest }], false)
  }
  const { count, hash } = wholeDigest(core)
  const join = stream.purpose === "join"
  send(core, stream, [{ _tag: "SyncDigest", from: core.self.id, bootId: core.self.bootId, join, count, hash }], false)
}

export const close = (core: Core.Core, stream: Core.Stream): void => {
  core.streams.delete(stream.id)
  core.out.push({ _tag: "CloseStream", stream: stream.id })
}

const onDigest = (core: Core.Core, stream: Core.Stream, message: Message.SyncDigest): void => {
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
const onBuckets = (core: Core.Core, stream: Core.Stream, hashes: Uint8Array): void => {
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

const reject = (core: Core.Core, stream: Core.Stream, reason: string): void => {
  Core.reject(core, reason, stream.address)
  stream.refused = reason
  close(core, stream)
}

/** Handles one message in an exchange. Returns true once the peer has sent everything. */
export const receive = (core: Core.Core, stream: Core.Stream, message: Message.Message): boolean => {
  switch (message._tag) {
    case "SyncDigest":
      if (stream.initiator || stream.sent) reject(core, stream, "unexpected-digest")
      else {
        stream.peer = message.from
        stream.joiner = message.join ? core.letIn : undefined
        onDigest(core, stream, message)
      }
      return false
    case "SyncBuckets":
      if (!stream.initiator || stream.sent) reject(core, stream, "unexpected-buckets")
      else {
        stream.peer = message.from
        stream.ourselves = (stream.purpose === "join" || stream.purpose === "seed") &&
          message.from === core.self.id && message.bootId === core.self.bootId
        if (stream.ourselves) close(core, stream)
        else onBuckets(core, stream, message.hashes)
      }
      return false
    case "SyncWant":
      if (stream.initiator || stream.sent) reject(core, stream, "unexpected-want")
      else if (!isPowerOfTwo(message.count) || message.buckets.length !== message.count >> 3) {
        reject(core, stream, "malformed-want")
      } else {
        const wanted = isWanted(message.buckets, message.count)
        sendStates(core, stream, { head: [], wanted, close: true })
      }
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
      if (stream.peer === undefined) {
        reject(core, stream, "unexpected-end")
        return false
      }
      stream.received = true
      if (stream.strangers > 1 && core.table.active > stream.strangers) {
        Core.notify(core, { _tag: "ClustersMet", members: stream.strangers, through: stream.address })
      }
      return true
    default:
      Core.reject(core, "unexpected-on-stream", stream.address)
      return false
  }
}

/** A joining member ends the exchange by introducing itself. */
export const introduceSelf = (core: Core.Core, stream: Core.Stream): void => {
  stream.sent = true
  send(core, stream, [stateOfSelf(core), { _tag: "SyncEnd" }], true)
}

/** An upper bound on the time for the whole cluster to learn of a new member, in milliseconds. */
const newcomerFor = 60_000

/** Whether a live member has been running for so long that we should know it by now. If we do not, it must come from
 * another cluster. */
const isStranger = (core: Core.Core, { id, startedAt, status }: Message.State): boolean =>
  (core.joined || core.alone) && id !== core.self.id && Member.isActive(status) &&
  core.now + core.wall.offset - startedAt > newcomerFor

const compareClocks = (core: Core.Core, startedAt: number): void => {
  const own = core.now + core.wall.offset
  if (WallClock.learn(core.wall, core.now, startedAt)) {
    Core.notify(core, { _tag: "ClockDiffers", own, cluster: startedAt })
  }
}

/** Applies a state from an exchange. */
export const onState = (core: Core.Core, stream: Core.Stream, message: Message.State): void => {
  const since = core.now - message.age
  if (stream.purpose === "join" || stream.purpose === "seed") compareClocks(core, message.startedAt)
  if (message.status === "dead" || message.status === "left") {
    if (message.age >= core.params.tombstoneRetention) return
  }
  const before = core.out.length
  const source: Rumor.Source = { spread: !stream.quiet, since, accuser: message.from }
  if (isStranger(core, message) && Members.find(core.table, message.id) < 0) stream.strangers++
  Rumor.merge(core, message, source, stream.peer ?? core.self.id)
  if (stream.joiner !== undefined && message.id === stream.peer) Newcomers.admit(core, message, stream.joiner)
  if (core.out.length > before) stream.changed++
}
