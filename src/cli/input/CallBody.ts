/** Builds the request body for `shoal invoke --data` from literal text, `@FILE` or `@-` (stdin). Files and stdin are
 * streamed. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { constants, createReadStream } from "node:fs"
import * as fs from "node:fs/promises"
import type { Readable } from "node:stream"
import * as Client from "../client/Client.ts"
import { UsageError } from "../Failure.ts"
import { Session } from "../Session.ts"

export interface CallBody {
  readonly body: string | Readable
  readonly contentType: string
  /** Length in bytes, if known in advance. */
  readonly length?: number
}

/** The default chunk size of a file stream. */
const chunkBytes = 64 * 1024

const text = "text/plain; charset=utf-8"

/** Detects the content type from the body's first chunk. The result does not depend on whether the body came from a
 * file, a pipe or an argument. */
export const detectContentType = (first: Uint8Array): string => {
  try {
    const start = new TextDecoder("utf-8", { fatal: true }).decode(first, { stream: true })
    if (Option.isSome(Client.parseJson(first))) return "application/json"
    return first.length >= chunkBytes && /^\s*[[{]/.test(start) ? "application/json" : text
  } catch {
    return "application/octet-stream"
  }
}

/** Returns the first chunk without consuming it. */
const peek = (stream: Readable): Effect.Effect<Uint8Array, UsageError> =>
  Effect.callback((resume) => {
    const onReadable = () => {
      const chunk: Uint8Array | null = stream.read()
      if (chunk === null) return stream.readableEnded ? undefined : void stream.once("readable", onReadable)
      stream.off("end", onEnd)
      stream.unshift(chunk)
      resume(Effect.succeed(chunk))
    }
    const onEnd = () => resume(Effect.succeed(new Uint8Array(0)))
    stream.once("readable", onReadable).once("end", onEnd)
    stream.once("error", ({ message }) => resume(Effect.fail(new UsageError({ message: `--data: ${message}` }))))
  })

/** Used when `@NAME` matches no file. If the name looks like a path, it is probably a typo, so the command fails.
 * Otherwise, the argument is sent as literal text. */
const looksLikePath = (name: string): boolean => /[\\/]|\.\w{1,8}$/.test(name)

export const read = Effect.fnUntraced(function*(data: string): Effect.fn.Return<CallBody, UsageError, Session> {
  const session = yield* Session
  const asText: CallBody = { body: data, contentType: detectContentType(new TextEncoder().encode(data)) }
  if (!data.startsWith("@") || data === "@") return asText
  const name = data.slice(1)
  if (name === "-") {
    const body = session.input()
    return { body, contentType: detectContentType(yield* peek(body)) }
  }
  const found = yield* Effect.option(Effect.tryPromise({
    try: () => fs.access(name, constants.F_OK).then(() => fs.stat(name)),
    catch: () => undefined
  }))
  if (Option.isNone(found)) {
    if (looksLikePath(name)) return yield* new UsageError({ message: `--data: no such file: ${name}` })
    yield* session.printError(`shoal: no file named ${name}; sending ${data} as text\n`)
    return asText
  }
  if (found.value.isDirectory()) return yield* new UsageError({ message: `--data: ${name} is a directory` })
  const body = createReadStream(name)
  const contentType = detectContentType(yield* peek(body))
  return { body, contentType, ...(found.value.isFile() ? { length: found.value.size } : {}) }
})
