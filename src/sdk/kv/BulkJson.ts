/** The format of exports and imports, which is that of `wrangler kv bulk put`: a JSON array of objects with `key`,
 * `value` and optionally `base64`, `metadata`, `expiration` and `expiration_ttl`.
 *
 * Both directions hold one entry at a time. Invalid input throws `KvError`, which never quotes the input. */
import { isUtf8 } from "node:buffer"
import { StringDecoder } from "node:string_decoder"
import { TextDecoder } from "node:util"
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import { KvError } from "./KvError.ts"
import * as Operations from "./Operations.ts"
import { invalid } from "./Operations.ts"

export type Entry = Pick<KvLink.Put, "expiresAt" | "key" | "metadata" | "ttlMs" | "value">

/** An export has one entry on each line, and then this. */
export const ending = "\n]\n"

/** A multiple of 3, so that the base64 of the pieces can be joined. */
const pieceBytes = 48 * 1024
/** Leaves room for the largest value with every character escaped by a backslash. */
const maxEntryLength = 64 * 1024 * 1024
const fields = ["key", "value", "base64", "metadata", "expiration", "expiration_ttl"]
const expected = `expected a JSON array such as [{"key": "a", "value": "b"}]`

/** Yields the `value` and `base64` fields in pieces. */
export function* encodeValue(value: Uint8Array): Generator<string> {
  const pieces: Array<Buffer> = []
  for (let at = 0; at < value.length; at += pieceBytes) {
    pieces.push(Buffer.from(value.buffer, value.byteOffset + at, Math.min(pieceBytes, value.length - at)))
  }
  // JSON needs six bytes for most control characters.
  const isText = isUtf8(value) && !pieces.some((piece) => /[^\t\n\r -\xff]/.test(piece.toString("latin1")))
  const decoder = new StringDecoder()
  yield `"value":"`
  for (const piece of pieces) {
    yield isText
      ? JSON.stringify(decoder.write(piece)).slice(1, -1)
      : piece.toString("base64")
  }
  yield `","base64":${!isText}`
}

/** Yields an entry's line in pieces. */
export function* encode({ expiresAt, key, metadata, ttlMs, value }: Entry): Generator<string> {
  yield `{"key":${JSON.stringify(key)},`
  yield* encodeValue(value)
  if (metadata !== undefined) yield `,"metadata":${metadata.replaceAll("\n", " ")}`
  if (expiresAt !== undefined) yield `,"expiration":${expiresAt / 1000}`
  if (ttlMs !== undefined) yield `,"expiration_ttl":${ttlMs / 1000}`
  yield "}"
}

export const toMs = (seconds: unknown): number | undefined =>
  typeof seconds === "number" ? Math.round(seconds * 1000) : undefined

/** Applies the rules for a function's writes. */
export const validate = (entry: Entry): Entry => {
  Operations.parse({ _tag: "Put", ...entry }, "", entry.value.length)
  return entry
}

const fromBase64 = (text: string): Buffer => {
  const bytes = Buffer.from(text, "base64")
  // `Buffer.from` skips invalid characters, and stops at padding.
  const padding = text.endsWith("==") ? 2 : text.endsWith("=") ? 1 : 0
  if (4 * (bytes.length + padding) === 3 * text.length && Buffer.byteLength(text) === text.length) return bytes
  const digits = text.replace(/\s+/g, "").replace(/==?$/, "")
  return /[^\w+/-]/.test(digits) || digits.length % 4 === 1 ? invalid("the value is not valid base64") : bytes
}

const { rawJSON } = JSON as JSON & { readonly rawJSON: (text: string) => unknown }

/** Keeps the digits of numbers, which may be IDs that a double cannot hold. */
const metadataOf = (text: string, parsed: unknown): string => {
  const rounded = JSON.stringify(parsed)
  if (text.includes(`"metadata":${rounded}}`) || text.includes(`"metadata":${rounded},`)) return rounded
  const keepDigits = (_: string, value: unknown, context?: { readonly source: string }): unknown =>
    typeof value === "number" && context !== undefined ? rawJSON(context.source) : value
  return JSON.stringify(JSON.parse(text, keepDigits).metadata)
}

type OnUnknownField = (problem: string) => void

const decodeEntry = (text: string, onUnknownField: OnUnknownField): Entry => {
  const parsed: Operations.Fields = JSON.parse(text)
  const { base64, expiration, expiration_ttl: ttl, key, metadata = null, value } = parsed
  if (typeof key !== "string" || typeof value !== "string") return invalid(`"key" and "value" must both be strings`)
  const unknown = Object.keys(parsed).filter((name) => !fields.includes(name))
  if (unknown.length > 0) {
    // Ignoring a misspelled field would lose a lifetime, metadata or an encoding.
    const report = unknown.some((name) => /exp|ttl|meta|64/i.test(name)) ? invalid : onUnknownField
    report(`the entry has an unknown field; use only ${fields.join(", ")}`)
  }
  if (typeof (base64 ?? false) !== "boolean") invalid(`"base64" must be true or false`)
  if ([expiration, ttl].some((seconds) => typeof (seconds ?? 0) !== "number")) {
    invalid(`"expiration" and "expiration_ttl" must be numbers of seconds, without quotes`)
  }
  if (!value.isWellFormed()) invalid("the value has a lone surrogate, which UTF-8 cannot encode")
  return validate({
    key,
    value: base64 === true ? fromBase64(value) : Buffer.from(value),
    metadata: metadata === null ? undefined : metadataOf(text, metadata),
    expiresAt: toMs(expiration),
    ttlMs: toMs(ttl)
  })
}

type State = "start" | "first" | "entry" | "string" | "escape" | "after" | "next" | "end"

/** The characters that may come between entries. */
const transitions: Partial<Record<State, Readonly<Record<string, State>>>> = {
  start: { "[": "first" },
  first: { "{": "entry", "]": "end" },
  after: { ",": "next", "]": "end" },
  next: { "{": "entry" }
}

/** Finds where each entry ends, and leaves the rest to `JSON.parse`. It reads UTF-8, and UTF-16 with a BOM. */
export class Decoder {
  #text: TextDecoder | undefined
  #state: State = "start"
  #depth = 0
  #pending = ""
  #line = 1
  #entryLine = 1
  #entries = 0
  readonly #onUnknownField: OnUnknownField

  constructor(onUnknownField: OnUnknownField = invalid) {
    this.#onUnknownField = onUnknownField
  }

  push(bytes: Uint8Array): ReadonlyArray<Entry> {
    if (bytes.length === 0) return []
    this.#text ??= new TextDecoder(bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8", {
      fatal: true
    })
    const text = this.#decode(bytes)
    const special = /["\\\n]/g
    const entries: Array<Entry> = []
    let start = 0
    for (let at = 0; at < text.length; at++) {
      if (this.#state === "string") {
        special.lastIndex = at
        if (!special.test(text)) break
        at = special.lastIndex - 1
      }
      const character = text.charAt(at)
      if (this.#depth === 0) {
        start = at
        this.#between(character)
      } else if (this.#within(character)) entries.push(this.#finish(text.slice(start, at + 1)))
      if (character === "\n") this.#line++
    }
    if (this.#depth > 0) this.#pending += text.slice(start)
    if (this.#pending.length > maxEntryLength) this.#reject("the entry exceeds 64 MiB; encode its value as base64")
    return entries
  }

  end(): void {
    if (this.#state === "start") invalid(`it is empty; ${expected}`)
    if (this.#state !== "end") invalid(`it is truncated: the array is still open at line ${this.#line}`)
    this.#decode(undefined)
  }

  #decode(bytes: Uint8Array | undefined): string {
    try {
      return this.#text?.decode(bytes, { stream: bytes !== undefined }) ?? ""
    } catch {
      return invalid("it is not UTF-8 text; decompress it, or save it as UTF-8")
    }
  }

  #between(character: string): void {
    if (" \t\r\n".includes(character)) return
    if (this.#state === "next" && character === "]") this.#reject("remove the comma after the last entry")
    this.#state = transitions[this.#state]?.[character] ?? invalid(`line ${this.#line}: ${expected}`)
    if (this.#state !== "entry") return
    this.#depth = 1
    this.#entryLine = this.#line
    this.#entries++
  }

  /** Returns whether the character ends the entry. */
  #within(character: string): boolean {
    if (this.#state === "escape") this.#state = "string"
    else if (this.#state === "string") {
      if (character === "\n") this.#reject("a string is not closed on its line")
      this.#state = character === "\\" ? "escape" : "entry"
    } else if (character === "\"") this.#state = "string"
    else if (character === "{") this.#depth++
    else if (character === "}") this.#depth--
    return this.#depth === 0
  }

  #finish(rest: string): Entry {
    const text = this.#pending + rest
    this.#pending = ""
    this.#state = "after"
    try {
      return decodeEntry(text, this.#onUnknownField)
    } catch (error) {
      // A syntax error would quote the value.
      return this.#reject(error instanceof KvError ? error.message : "the entry is not valid JSON")
    }
  }

  #reject(problem: string): never {
    return invalid(`line ${this.#entryLine}, entry ${this.#entries}: ${problem}`)
  }
}
