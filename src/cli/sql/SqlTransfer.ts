/** Downloads a database from a cluster, and replaces one. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { randomUUID } from "node:crypto"
import * as Fs from "node:fs"
import { crc32 } from "node:zlib"
import * as SystemError from "../../os/SystemError.ts"
import * as BufferGarbage from "../../os/v8/BufferGarbage.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import * as SqlSchemas from "../../platform/api/SqlSchemas.ts"
import * as BulkJson from "../../sdk/kv/BulkJson.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as Client from "../client/Client.ts"
import * as KvUpload from "../client/KvUpload.ts"
import { CommandError } from "../Failure.ts"
import * as SqlFile from "./SqlFile.ts"

export interface Target {
  readonly server: URL
  readonly namespace: string
}

/** A little more than the node allows a request. */
export const timeout = "11 minutes"
const partBytes = 2 * 1024 * 1024

const interrupted = (): CommandError =>
  new CommandError({ reason: "truncated", retryable: true, message: "the export was interrupted; try again" })

/** Reads one moment of a database from the store, so its queries do not wait. Returns the path of the file. */
export const download = Effect.fnUntraced(function*({ namespace, server }: Target, which: "latest" | "previous") {
  const subject = `cannot export ${namespace}`
  const directory = yield* SqlFile.makeScratch
  const assembly = yield* SqlFile.attempt(subject, () => new SqlFile.Assembly(directory))

  const request = AdminRequest.make("GET /system/kv/export", { query: { namespace } })
  const response = yield* Effect.timeoutOrElse(Client.open(server, request), { duration: timeout, orElse: interrupted })
  if (response.statusCode !== 200) yield* Client.ensureSuccess(server, request, yield* Client.read(response))

  const decoder = new BulkJson.Decoder()
  yield* Client.streamBody(response).pipe(
    Stream.mapError(interrupted),
    Stream.timeout(timeout),
    Stream.runForEach((chunk) => {
      BufferGarbage.addLean(chunk.length)
      return SqlFile.attempt(subject, () => assembly.add(decoder.push(chunk)))
    })
  )
  yield* Effect.try({ try: () => decoder.end(), catch: interrupted })
  return yield* SqlFile.attempt(subject, () => assembly.finish(which))
})

type Choices = Omit<typeof SqlSchemas.Replacement.Type, "crc" | "size" | "upload">

/** The database keeps serving until the whole file has arrived, and then switches in one commit. */
export const replace = Effect.fnUntraced(function*({ namespace, server }: Target, file: string, choices: Choices) {
  const upload = randomUUID()
  let size = 0
  let crc = 0
  const parts = Stream.fromAsyncIterable<Buffer, CommandError>(
    Fs.createReadStream(file, { highWaterMark: partBytes }),
    (cause) => new CommandError({ message: `cannot read ${file}: ${SystemError.messageOf(cause)}` })
  )
  yield* Stream.runForEach(parts, (payload) => {
    const query = { namespace, upload, offset: size }
    size += payload.length
    crc = crc32(payload, crc)
    BufferGarbage.addLean(payload.length)
    return KvUpload.retried(AdminClient.perform(server, "PUT /system/sql/upload", { query, payload, timeout }))
  })
  return yield* AdminClient.call(server, "POST /system/sql/replace", {
    query: { namespace },
    payload: { upload, size, crc, ...choices },
    reads: SqlSchemas.Changed,
    timeout
  })
})
