/** Captures direct `node:fs` writes to stdout and stderr, which loggers such as pino use.
 *
 * The original write still goes to the null device, so the caller sees the usual return values and errors. */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"

type Write = (...values: ReadonlyArray<unknown>) => unknown
export type Take = (stream: 1 | 2, text: string) => void

const streams = new Map<unknown, 1 | 2>([[1, 1], [2, 2], ["/dev/stdout", 1], ["/dev/stderr", 2]])
const names = ["write", "writeSync", "writev", "writevSync", "writeFileSync", "appendFileSync"] as const

/** Decodes a chunk, holding back an incomplete trailing character. */
export const decode = (decoder: TextDecoder, chunk: unknown, encoding: unknown): string => {
  if (chunk instanceof Uint8Array) return decoder.decode(chunk, { stream: true })
  if (typeof chunk !== "string") return ""
  const isText = typeof encoding !== "string" || !Buffer.isEncoding(encoding) || /^utf-?8$/i.test(encoding)
  return isText ? chunk : Buffer.from(chunk, encoding).toString()
}

/** Applies a write's offset and length, given either as arguments or as an options object. */
const partOf = (view: ArrayBufferView, [first, second]: ReadonlyArray<unknown>): Uint8Array => {
  const given = typeof first === "object" && first !== null ? { ...first } : { offset: first, length: second }
  const offset = "offset" in given && typeof given.offset === "number" ? given.offset : 0
  const length = "length" in given && typeof given.length === "number" ? given.length : view.byteLength - offset
  return new Uint8Array(view.buffer, view.byteOffset, view.byteLength).subarray(offset, offset + length)
}

export const install = (take: Take): void => {
  const decoders = { 1: new TextDecoder(), 2: new TextDecoder() }
  let reporting = false
  const report = (stream: 1 | 2, data: unknown, rest: ReadonlyArray<unknown>): void => {
    for (const chunk of Array.isArray(data) ? data : [data]) {
      const part = ArrayBuffer.isView(chunk) && !Array.isArray(data) ? partOf(chunk, rest) : chunk
      take(stream, decode(decoders[stream], part, rest.find((value) => typeof value === "string")))
    }
  }
  const methods: object = Fs
  for (const name of names) {
    const plain: Write = Reflect.get(methods, name)
    const reported = (target: unknown, ...rest: ReadonlyArray<unknown>): unknown => {
      const stream = reporting ? undefined : streams.get(target)
      if (stream === undefined) return plain(target, ...rest)
      reporting = true
      try {
        report(stream, rest[0], rest.slice(1))
        return plain(typeof target === "string" ? "/dev/null" : target, ...rest)
      } finally {
        reporting = false
      }
    }
    Reflect.set(methods, name, Object.defineProperties(reported, Object.getOwnPropertyDescriptors(plain)))
  }
  syncBuiltinESMExports()
}
