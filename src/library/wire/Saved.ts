/** The format of the member list that is saved across restarts. PURE.
 *
 * `"SHM" | version u8 | Unix time in ms f64be | (length u16be | State)*` */
import * as Result from "effect/Result"
import * as Member from "../swim/Member.ts"
import type * as Message from "../swim/Message.ts"
import * as Codec from "./Codec.ts"
import * as MessageList from "./MessageList.ts"

const head = 12
const version = 1
const maxMembers = 1_000_000

/** A snapshot of the member list. */
export interface Saved {
  /** When the snapshot was taken, in Unix milliseconds. */
  readonly savedAt: number
  readonly states: ReadonlyArray<Message.State>
}

/** Always uses the binary codec, regardless of the cluster's wire codec. */
export const encode = (saved: Saved): Uint8Array => {
  const parts = saved.states.map(Codec.binary.encode)
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + 2 + part.length, head))
  const view = new DataView(bytes.buffer)
  bytes.set([0x53, 0x48, 0x4d, version])
  view.setFloat64(4, saved.savedAt)
  let at = head
  for (const part of parts) {
    view.setUint16(at, part.length)
    bytes.set(part, at + 2)
    at += 2 + part.length
  }
  return bytes
}

export const decode = (bytes: Uint8Array): Result.Result<Saved, string> => {
  if (bytes.length < head || bytes[0] !== 0x53 || bytes[1] !== 0x48 || bytes[2] !== 0x4d) {
    return Result.fail("the data is not a saved member list")
  }
  if (bytes[3] !== version) return Result.fail("the member list was saved by an incompatible release")
  const savedAt = new DataView(bytes.buffer, bytes.byteOffset).getFloat64(4)
  if (!Number.isFinite(savedAt) || savedAt < 0) return Result.fail("the saved member list has an invalid timestamp")
  const out: Array<Message.Message> = []
  const broken = MessageList.decode(Codec.binary, bytes, { at: head, out, max: maxMembers })
  if (broken !== undefined) return Result.fail(broken)
  return Result.succeed({ savedAt, states: out.filter((message) => message._tag === "State") })
}

export interface Restored {
  /** Unexpired entries for members that failed or left. Their ages include the time since the snapshot. */
  readonly tombstones: ReadonlyArray<Message.State>
  /** The addresses of members that were active, most recently updated first. */
  readonly contacts: ReadonlyArray<Member.Address>
}

/** Splits a snapshot into tombstones and addresses to contact. Members that were active are not added to the member
 * list, because they may have failed since the snapshot was taken. */
export const restore = (
  saved: Saved,
  options: { readonly now: number; readonly retention: number; readonly maxContacts: number }
): Restored => {
  const passed = Math.max(0, options.now - saved.savedAt)
  const living = saved.states.filter(({ status }) => Member.isActive(status))
  const tombstones = saved.states.filter(({ age, status }) =>
    (status === "dead" || status === "left") && age + passed < options.retention
  )
  return {
    tombstones: tombstones.map((state) => ({ ...state, age: Math.round(state.age + passed) })),
    contacts: living.toSorted((a, b) => a.age - b.age).slice(0, options.maxContacts).map(({ address }) => address)
  }
}
