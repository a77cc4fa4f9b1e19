/** Uploads a function's assets before a deploy, skipping any parts that the cluster already has.
 *
 * Nodes running 0.1.0 do not support assets. If the function requires its assets, a deploy to such a node fails.
 * Otherwise, the function is deployed without them, and a warning is printed. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Schemas from "../admin/Schemas.ts"
import * as Client from "./Client.ts"
import * as Inspect from "./commands/Inspect.ts"
import { CommandError } from "./Failure.ts"
import { pick } from "./Responses.ts"
import { type Artifact, Session } from "./Session.ts"

const uploadConcurrency = 4
const requestTimeout = "60 seconds"

const Missing = pick(Schemas.Missing, "missing")
const ErrorResponse = Schema.Struct({ message: Schema.String })

const unsupportedMessage =
  "this node's version of Shoal does not support function assets; upgrade the node and deploy again"

/** Returns an error message if the response shows that the cluster does not accept assets. */
const findRejection = (reply: Client.BufferedResponse): string | undefined => {
  if (reply.status === 404) return unsupportedMessage
  if (reply.status !== 409) return undefined
  const body = Client.parseJson(reply.body)
  return body._tag === "Some" && Schema.is(ErrorResponse)(body.value) ? body.value.message : unsupportedMessage
}

/** Uploads one part, and retries if the cluster was too busy to replicate it in time. Uploads are idempotent, so
 * retrying is safe. */
const send = (server: URL, digest: string, body: Uint8Array) => {
  const request = { method: "PUT", path: `/system/files/${digest}`, body } as const
  return Effect.flatMap(
    Client.call(server, request, requestTimeout),
    (reply) => Client.ensureSuccess(server, request, reply)
  ).pipe(Effect.retry({ times: 3, while: ({ answer }) => answer?.["reason"] === "not-durable" }))
}

/** Uploads any missing parts. Returns the code to send in the deploy request, and the number of bytes uploaded. */
export const upload = Effect.fn("Upload.upload")(
  function*(
    server: URL,
    { code, isNeeded, parcel }: Artifact,
    onProgress: (sent: number, total: number) => void = () => {}
  ) {
    if (parcel === undefined) return { code, uploaded: 0 }
    const request = {
      method: "POST",
      path: "/system/files",
      contentType: "application/json",
      body: Formatter.formatJson({ digests: [...parcel.parts.keys()] })
    } as const
    const reply = yield* Client.call(server, request, requestTimeout)
    const refused = findRejection(reply)
    if (refused !== undefined) {
      if (isNeeded !== false) return yield* new CommandError({ message: refused, retryable: true })
      const session = yield* Session
      yield* session.printError(
        `shoal: deployed without ${parcel.files - 1} files that the function's dependencies may need: ${refused}\n`
      )
      return { code, uploaded: 0 }
    }
    yield* Client.ensureSuccess(server, request, reply)
    const { missing } = yield* Inspect.decode(
      Missing,
      Option.getOrUndefined(Client.parseJson(reply.body)),
      "the upload"
    )
    const wanted = [...parcel.parts].filter(([digest]) => missing.includes(digest))
    const total = wanted.reduce((sum, [, bytes]) => sum + bytes.length, 0)
    let uploaded = 0
    onProgress(uploaded, total)
    yield* Effect.forEach(
      wanted,
      ([digest, bytes]) => Effect.map(send(server, digest, bytes), () => onProgress(uploaded += bytes.length, total)),
      { concurrency: uploadConcurrency, discard: true }
    )
    return { code: parcel.index, uploaded }
  }
)
