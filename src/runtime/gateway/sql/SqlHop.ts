/** Carries an attempt to the node that owns its database, on a stream of the data connection. Each direction has a head
 * in JSON, and then the body or the outcome. */
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import type { MuxStream } from "../../../contract/protocol/MuxStream.ts"
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import * as Hop from "../forward/Hop.ts"

export const encodeHead = ({ namespace }: SqlLink.Request, attempt: SqlLink.Attempt): Uint8Array =>
  Buffer.from(JSON.stringify({ sql: namespace, ...attempt }))

const decodeAttempt = (
  { after, id, isRetry, kind }: Readonly<Record<string, unknown>>
): SqlLink.Attempt | undefined => {
  const known = SqlLink.kinds.find((each) => each === kind)
  const isValid = typeof id === "string" && /^[\w-]{1,40}$/.test(id) && typeof after === "number" && known !== undefined
  return isValid ? { id, kind: known, after, isRetry: isRetry === true } : undefined
}

const collect = (stream: MuxStream, maxBytes: number, onEnd: (bytes: Buffer) => void): void => {
  const chunks: Array<Uint8Array> = []
  let bytes = 0
  stream.onData = (chunk) => {
    bytes += chunk.length
    if (bytes > maxBytes) return stream.error(Hop.failedCode("body-too-large"), "")
    chunks.push(chunk)
    stream.consumed(chunk.length)
  }
  stream.onEnd = () => onEnd(Buffer.concat(chunks))
}

/** Calls `done` once, unless the caller cancels the stream. */
export const send = (stream: MuxStream, body: Uint8Array, done: (reply: SqlLink.Reply | undefined) => void): void => {
  let head: object | undefined
  stream.onHead = (bytes) => head = Hop.parse(bytes)
  stream.onError = stream.onCancel = () => done(undefined)
  collect(stream, 2 * SqlLink.maxResultBytes, (value) => done(head && Object.assign(Object(head), { value })))
  stream.write(body)
  stream.end()
}

export type Handle = (request: SqlLink.Request, attempt: SqlLink.Attempt) => Promise<SqlLink.Reply>

/** Returns false if the head is not that of an attempt. */
export const serve = (stream: MuxStream, head: Uint8Array, handle: Handle): boolean => {
  const fields = Hop.parse(head) ?? {}
  const { sql: namespace } = fields
  const attempt = decodeAttempt(fields)
  if (typeof namespace !== "string" || !KvNames.isDatabase(namespace) || attempt === undefined) return false

  collect(
    stream,
    SqlLink.maxRequestBytes,
    (body) =>
      void handle({ namespace, kind: attempt.kind, body }, attempt).then((reply) => {
        stream.head(Buffer.from(JSON.stringify({ ...reply, value: undefined })))
        if (reply._tag === "Done") stream.write(reply.value)
        stream.end()
      })
  )
  return true
}
