/** Stores backups in an S3-compatible bucket. It uses only the credentials that it is given, and follows no redirects. */
import { AwsV4Signer } from "aws4fetch"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { hash } from "node:crypto"
import * as HttpRequest from "../../../os/HttpRequest.ts"
import type { Credentials, Location } from "../../api/OffsiteSchemas.ts"
import { type Destination, OffsiteError, prefix, regroup } from "./Destination.ts"

const MiB = 1024 * 1024
const rangeBytes = 8 * MiB
/** An upload has at most 10,000 parts. All but the last have the same size, because some services require that. */
const partBytes = 16 * MiB
const maxParts = 10_000
const maxListed = 100_000
/** A request may take a minute, and as long as its data needs at this many bytes per millisecond. */
const slowestRate = 16

const hints: Readonly<Record<string, string>> = {
  InvalidAccessKeyId: "check AWS_ACCESS_KEY_ID",
  SignatureDoesNotMatch: "check AWS_SECRET_ACCESS_KEY and --region",
  AccessDenied: "check the credentials, and that they may list, read, write and delete objects",
  NoSuchBucket: "create the bucket first",
  AuthorizationHeaderMalformed: "check --region",
  PermanentRedirect: "check --region and --endpoint",
  RequestTimeTooSkewed: "correct this machine's clock"
}

const entities: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: "\"", apos: "'" }

const textsOf = (xml: Buffer, element: string): ReadonlyArray<string> =>
  Array.from(
    xml.toString().matchAll(new RegExp(`<${element}>([^<]*)</`, "g")),
    ([, text = ""]) => text.replace(/&(\w+);/g, (entity, name: string) => entities[name] ?? entity)
  )

interface Request {
  readonly method: string
  readonly key: string
  readonly query?: Readonly<Record<string, string>>
  readonly body?: Uint8Array | string
  readonly range?: string
}

const makeClient = ({ endpoint, region = "us-east-1" }: Location, bucket: string, options: Options) => {
  const base = `${endpoint?.replace(/\/$/, "") ?? `https://s3.${region}.amazonaws.com`}/${bucket}`
  const send = Effect.fnUntraced(function*({ body = "", key, method, query, range }: Request) {
    const url = `${base}${key && `/${key}`}${query ? `?${new URLSearchParams(query).toString()}` : ""}`
    const headers = { "x-amz-content-sha256": hash("sha256", body) }
    const signed = yield* Effect.tryPromise({
      try: () => new AwsV4Signer({ ...options.credentials, service: "s3", region, method, url, headers }).sign(),
      catch: () => new OffsiteError({ message: `${base} is not a valid address` })
    })
    const response = yield* Effect.mapError(
      HttpRequest.send(
        { url, method, body, headers: { ...Object.fromEntries(signed.headers), ...range && { range } } },
        { maxBytes: rangeBytes, within: 60_000 + (range ? rangeBytes : body.length) / slowestRate }
      ),
      ({ cause }) => new OffsiteError({ message: `cannot reach ${base}: ${String(cause)}`, isTransient: true })
    )
    // Completing an upload can fail after its status has been sent.
    const isFailed = response.status >= 300 || (method === "POST" && response.body.includes("<Error>"))
    if (!isFailed) return response
    const [[code = ""], [text = ""]] = [textsOf(response.body, "Code"), textsOf(response.body, "Message")]
    const detail = `${response.status} ${code} ${text}`.slice(0, 200).trim()
    return yield* new OffsiteError({
      message: `${base} answered ${detail}${Object.hasOwn(hints, code) ? `; ${hints[code]}` : ""}`,
      isTransient: response.status >= 500 || [200, 408, 429].includes(response.status) || code === "RequestTimeout"
    })
  })
  return (request: Request) =>
    Effect.retry(send(request), {
      while: ({ isTransient }) => isTransient === true,
      times: options.retries,
      schedule: Schedule.exponential("500 millis")
    })
}

export interface Options {
  readonly credentials: Credentials
  /** How often to repeat a request that may succeed later. */
  readonly retries: number
}

export const make = (location: Location, options: Options): Destination => {
  const [bucket = "", ...folders] = location.url.slice("s3://".length).split("/").filter(Boolean)
  const [folder, send] = [folders.map((each) => `${each}/`).join(""), makeClient(location, bucket, options)]

  const put = Effect.fnUntraced(function*<E>(name: string, content: Stream.Stream<Uint8Array, E>) {
    const [key, parts] = [folder + name, new Array<string>()]
    let uploadId: string | undefined
    const upload = Effect.fnUntraced(function*(body: Buffer) {
      if (uploadId === undefined && body.length < partBytes) {
        return yield* Effect.asVoid(send({ method: "PUT", key, body }))
      }
      if (body.length === 0) return
      if (parts.length === maxParts) return yield* new OffsiteError({ message: "the backup exceeds 156 GiB" })
      uploadId ??= textsOf((yield* send({ method: "POST", key, query: { uploads: "" } })).body, "UploadId")[0] ?? ""
      const partNumber = String(parts.length + 1)
      const { headers: { etag = "" } } = yield* send({ method: "PUT", key, body, query: { partNumber, uploadId } })
      const tag = etag.replaceAll("&", "&amp;").replaceAll("<", "&lt;")
      parts.push(`<Part><PartNumber>${partNumber}</PartNumber><ETag>${tag}</ETag></Part>`)
    })
    const end = (method: string, body: () => string) =>
      Effect.suspend(() =>
        uploadId === undefined ? Effect.void : Effect.asVoid(send({ method, key, query: { uploadId }, body: body() }))
      )
    yield* Stream.runForEach(regroup(content, () => partBytes), upload).pipe(
      Effect.andThen(end("POST", () => `<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`)),
      // The first error is the one to report. A lifecycle rule of the bucket can delete the parts that remain.
      Effect.onError(() => Effect.ignore(Effect.interruptible(Effect.timeout(end("DELETE", () => ""), "10 seconds"))))
    )
  })

  const read = (name: string) =>
    Stream.paginate(
      0,
      (from) =>
        Effect.map(
          send({ method: "GET", key: folder + name, range: `bytes=${from}-${from + rangeBytes - 1}` }),
          (_) => {
            const [next, total] = [from + _.body.length, Number(_.headers["content-range"]?.split("/")[1])]
            return [[_.body], next > from && next < total ? Option.some(next) : Option.none()] as const
          }
        )
    )

  const list = Stream.paginate("", (after) =>
    Effect.map(
      send({
        method: "GET",
        key: "",
        query: { "list-type": "2", prefix: folder + prefix, ...after && { "start-after": after } }
      }),
      ({ body }) => {
        const keys = textsOf(body, "Key")
        const next = textsOf(body, "IsTruncated")[0] === "true" ? keys.at(-1) : undefined
        return [keys.map((key) => key.slice(folder.length)), Option.fromUndefinedOr(next)] as const
      }
    )).pipe(Stream.take(maxListed), Stream.runCollect)

  return { put, read, list, remove: (name) => Effect.asVoid(send({ method: "DELETE", key: folder + name })) }
}
