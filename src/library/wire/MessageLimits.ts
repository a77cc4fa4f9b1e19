/** The lengths and ranges of a protocol message. Checking them after decoding is faster than schema checks. PURE. */
import * as Member from "../swim/Member.ts"
import * as Message from "../swim/Message.ts"

const maxText = 255
const maxPayload = 65_535
/** The highest incarnation allowed in a claim that a member is not alive. It is lower than the limit for `Alive`, so
 * that the member can always refute the claim with a higher incarnation. */
const maxAccused = 2 ** 52
const maxStart = 2 ** 47

const isWhole = (value: number, max: number): boolean => Number.isSafeInteger(value) && value >= 0 && value <= max
const isSeq = (value: number): boolean => isWhole(value, 0xffffffff)
const isBoot = (value: number): boolean => isWhole(value, Member.maxBootId)
const isText = (text: string, max: number): boolean => text.length > 0 && text.length <= max
const isId = (text: string): boolean => isText(text, Member.maxIdBytes)
const isAddress = (address: Member.Address): boolean =>
  isText(address.host, Member.maxHostBytes) && isWhole(address.port, 65_535) && address.port > 0
const isMeta = (meta: Uint8Array): boolean => meta.length <= Member.maxMeta

const isNumber = (value: number): boolean => isWhole(value, 2 ** 48)
const isLane = (message: { readonly origin: string; readonly bootId: number; readonly lane: number }): boolean =>
  isId(message.origin) && isBoot(message.bootId) && isWhole(message.lane, 1)

const isIdentity = (message: Message.Alive | Message.State): boolean =>
  isId(message.id) && isBoot(message.bootId) && isWhole(message.startedAt, maxStart) && isAddress(message.address) &&
  isMeta(message.meta)

/** Validates the lengths and ranges that the schemas do not check. */
export const isValid = (message: Message.Message): boolean => {
  switch (message._tag) {
    case "Ping":
      return isSeq(message.seq) && isId(message.target) && isId(message.from) && isBoot(message.bootId) &&
        isSeq(message.digest)
    case "PingReq":
      return isSeq(message.seq) && isId(message.target) && isAddress(message.address) && isId(message.from) &&
        isWhole(message.left, 600_000)
    case "Ack":
      return isSeq(message.seq) && isSeq(message.digest)
    case "Nack":
      return isSeq(message.seq)
    case "Alive":
      return isIdentity(message) && isWhole(message.incarnation, Number.MAX_SAFE_INTEGER)
    case "State":
      return isIdentity(message) && isWhole(message.age, 2 ** 42) && isId(message.from ?? message.id) &&
        isWhole(message.incarnation, message.status === "alive" ? Number.MAX_SAFE_INTEGER : maxAccused)
    case "Suspect":
    case "Dead":
    case "Ask":
      return isId(message.id) && isBoot(message.bootId) && isWhole(message.incarnation, maxAccused) &&
        isId(message.from)
    case "Left":
      return isId(message.id) && isBoot(message.bootId) && isWhole(message.incarnation, maxAccused)
    case "LeftAck":
      return isBoot(message.bootId) && isId(message.from)
    case "Item":
      return isText(message.key, Message.maxKeyBytes) && message.value.length <= Message.maxItemBytes
    case "Broadcast":
      return isLane(message) && isNumber(message.seq) && message.kind.length <= maxText &&
        message.key.length <= maxText && message.payload.length <= maxPayload && isNumber(message.age ?? 0)
    case "Skip":
      return isLane(message) && isNumber(message.seq) && isNumber(message.until) && message.seq < message.until
    case "Want":
      return isLane(message) && isId(message.from) && isNumber(message.low) && message.have.length <= 128
    case "Have":
      return isLane(message) && isId(message.from) && isNumber(message.low) && isNumber(message.head) &&
        isNumber(message.next ?? 0) && isWhole(message.startedAt ?? 0, maxStart)
    case "Direct":
      return isId(message.from) && isBoot(message.bootId) && isId(message.to) && isBoot(message.toBoot) &&
        isNumber(message.seq) && isNumber(message.base) && message.base <= message.seq &&
        message.kind.length <= maxText && message.payload.length <= maxPayload
    case "DirectAck":
      return isId(message.from) && isBoot(message.bootId) && isNumber(message.seq)
    case "SyncDigest":
      return isId(message.from) && isBoot(message.bootId) && isWhole(message.count, 2 ** 32) &&
        isWhole(message.hash, Number.MAX_SAFE_INTEGER)
    case "SyncBuckets":
      return isId(message.from) && isBoot(message.bootId) && message.hashes.length <= 4096
    case "SyncWant":
      return message.buckets.length <= 128 && isWhole(message.count, 1024)
    case "Who":
    case "SyncEnd":
      return true
  }
}
