/** Stores backups in an S3-compatible bucket. It uses only the credentials that it is given, and follows no redirects. */
import { AwsV4Signer } from "aws4fetch"
import * as Effect from "effect/Effect"
import * as Xml from "effect/encoding/Xml"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { hash } from "node:crypto"
import * as HttpRequest from "../../../os/net/HttpRequest.ts"
import type { Credentials, Location } from "../../api/OffsiteSchemas.ts"
import { type Destination, OffsiteError, prefix, regroup } from "./Destination.ts"

const MiB = 1024 * 1024
const rangeBytes = 8 * MiB
/** An upload has at most 10,000 parts. All but the last have the same size, because some services require that. */
const partBytes = 16 * MiB
const maxParts = 10_000
const maxListed = 100_000
const maxPages = 2_000
const minute = 60_000
/** A request may take a minute, and as long as its data needs at this many bytes per millisecond. */
const slowestRate = 16

const hints: Readonly<Record<string, string>> = {
  InvalidAccessKeyId: "check AWS_ACCESS_KEY_ID",
  SignatureDoesNotMatch: "check AWS_SECRET_ACCESS_KEY and --region",
  AccessDenied: "check the credentials, that they may list, read, write and delete objects, and --addressing",
  NoSuchBucket: "create the bucket first",
  AuthorizationHeaderMalformed: "check --region",
  PermanentRedirect: "check --region and --endpoint",
  SecondLevelDomainForbidden: "pass --addressing virtual",
  PathStyleDomainForbidden: "pass --addressing virtual",
  RequestTimeTooSkewed: "correct this machine's clock"
}

const noDocument: Xml.Element = { name: "", attributes: {}, children: [] }

/** Returns a response's root element. A proxy's error page or a truncated body has none, which `send` reports. */
const parseXml = (body: Buffer): Effect.Effect<Xml.Element> =>
  // A store that works for long sends white space first, even before the XML declaration.
  Stream.make(body.toString().trimStart()).pipe(
    Stream.pipeThroughChannel(Xml.decodeString()),
    Stream.pipeThroughChannel(Xml.elements(["*"])),
    Stream.runCollect,
    Effect.match({ onSuccess: ([root = noDocument]) => root, onFailure: () => noDocument })
  )

/** Lists the elements with a name, at any depth. */
const findAll = (element: Xml.Element, name: string): ReadonlyArray<Xml.Element> =>
  element.name === name
    ? [element]
    : element.children.flatMap((child) => typeof child === "string" ? [] : findAll(child, name))

const textsOf = (element: Xml.Element, name: string): ReadonlyArray<string> =>
  findAll(element, name).map(({ children }) => children.filter((child) => typeof child === "string").join(""))

interface Request {
  readonly method: string
  readonly key: string
  readonly query?: Readonly<Record<string, string>>
  readonly body?: Uint8Array | string
  readonly range?: string
  /** An element of every successful response. A proxy or a failing store can send anything with status 200. */
  readonly expects?: string
  /** Whether the store may work for minutes, while it sends white space. */
  readonly isSlow?: boolean
}

const baseOf = ({ addressing, endpoint, region }: Location, bucket: string): string => {
  const service = endpoint?.replace(/\/$/, "") ?? `https://s3.${region}.amazonaws.com`
  return addressing === "virtual" ? service.replace("://", `://${bucket}.`) : `${service}/${bucket}`
}

const makeClient = (location: Location, bucket: string, options: Options) => {
  const { addressing, region = "us-east-1" } = location
  const base = baseOf({ ...location, region }, bucket)
  const send = Effect.fnUntraced(function*({ body = "", expects, isSlow, key, method, query, range }: Request) {
    const path = key === "" && addressing !== "virtual" ? "" : `/${key}`
    const url = `${base}${path}${query ? `?${new URLSearchParams(query).toString()}` : ""}`
    // A bucket with Object Lock accepts no upload without a checksum.
    const headers = {
      "x-amz-content-sha256": hash("sha256", body),
      ...method === "PUT" && { "content-md5": hash("md5", body, "base64") }
    }
    const signed = yield* Effect.tryPromise({
      try: () => new AwsV4Signer({ ...options.credentials, service: "s3", region, method, url, headers }).sign(),
      catch: () => new OffsiteError({ message: `${base} is not a valid address` })
    })
    const response = yield* Effect.mapError(
      HttpRequest.send(
        {
          url,
          method,
          body,
          headers: { ...Object.fromEntries(signed.headers), ...range && { range } },
          ...isSlow && { timeout: minute }
        },
        { maxBytes: rangeBytes, within: isSlow ? "1 hour" : minute + (range ? rangeBytes : body.length) / slowestRate }
      ),
      ({ cause }) => new OffsiteError({ message: `cannot reach ${base}: ${String(cause)}`, isTransient: true })
    )
    const { status } = response
    if (status < 300 && expects === undefined) return { ...response, xml: noDocument }

    const xml = yield* parseXml(response.body)
    if (status < 300 && expects !== undefined && findAll(xml, expects).length > 0) return { ...response, xml }

    const [code = ""] = textsOf(xml, "Code")
    const [text = ""] = textsOf(xml, "Message")
    const detail = status < 300 && code === ""
      ? `${status} without a ${expects}; check that --endpoint is an S3 service`
      : `${status} ${code} ${text}`.slice(0, 200).trim()
    return yield* new OffsiteError({
      message: `${base} answered ${detail}${Object.hasOwn(hints, code) ? `; ${hints[code]}` : ""}`,
      isTransient: status >= 500 || [200, 408, 429].includes(status) || code === "RequestTimeout",
      // MinIO reports an internal error if its disk fills up during a write.
      isFull: status === 507 || /QuotaExceeded|StorageFull/.test(code) || text.includes("no space left on device"),
      status
    })
  })
  return (request: Request) =>
    Effect.retry(send(request), { ...backoff(options), while: ({ isTransient }) => isTransient === true })
}

const backoff = ({ retries }: Options) => ({ times: retries, schedule: Schedule.exponential("500 millis") })

const isAbsent = ({ status }: OffsiteError): boolean => status === 404

export interface Options {
  readonly credentials: Credentials
  /** How often to repeat a request that may succeed later. */
  readonly retries: number
}

export const make = (location: Location, options: Options): Destination => {
  const [bucket = "", ...folders] = location.url.slice("s3://".length).split("/").filter(Boolean)
  const folder = folders.map((each) => `${each}/`).join("")
  const send = makeClient(location, bucket, options)

  let isVersioned = false

  const write = (request: Request) =>
    Effect.tap(
      send(request),
      ({ headers }) => Effect.sync(() => isVersioned ||= (headers["x-amz-version-id"] ?? "null") !== "null")
    )

  /** The store forgets an upload once it is complete, so a repeated request fails although the object is there. */
  const complete = (key: string, uploadId: string, parts: ReadonlyArray<string>) => {
    const body = `<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`
    const request = { method: "POST", key, query: { uploadId }, body, expects: "CompleteMultipartUploadResult" }
    const exists = Effect.retry(send({ method: "HEAD", key }), { ...backoff(options), while: isAbsent })
    return Effect.catchIf(
      write({ ...request, isSlow: true }),
      isAbsent,
      (error) => Effect.mapError(exists, () => error)
    )
  }

  const put = Effect.fnUntraced(function*<E>(name: string, content: Stream.Stream<Uint8Array, E>) {
    const key = folder + name
    const parts = new Array<string>()
    let uploadId: string | undefined
    const begin = send({ method: "POST", key, query: { uploads: "" }, expects: "UploadId" })
    const upload = Effect.fnUntraced(function*(body: Buffer) {
      if (uploadId === undefined && body.length < partBytes) {
        return yield* Effect.asVoid(write({ method: "PUT", key, body }))
      }
      if (body.length === 0) return
      if (parts.length === maxParts) return yield* new OffsiteError({ message: "the backup exceeds 156 GiB" })
      uploadId ??= textsOf((yield* begin).xml, "UploadId")[0] ?? ""
      const partNumber = String(parts.length + 1)
      const { headers: { etag = "" } } = yield* send({ method: "PUT", key, body, query: { partNumber, uploadId } })
      const tag = etag.replaceAll("&", "&amp;").replaceAll("<", "&lt;")
      parts.push(`<Part><PartNumber>${partNumber}</PartNumber><ETag>${tag}</ETag></Part>`)
    })
    const end = (f: (uploadId: string) => Effect.Effect<unknown, OffsiteError>) =>
      Effect.suspend(() => uploadId === undefined ? Effect.void : Effect.asVoid(f(uploadId)))
    const abort = end((uploadId) => send({ method: "DELETE", key, query: { uploadId } }))
    yield* Stream.runForEach(regroup(content, () => partBytes), upload).pipe(
      Effect.andThen(end((uploadId) => complete(key, uploadId, parts))),
      // The first error is the one to report. A lifecycle rule of the bucket can delete the parts that remain.
      Effect.onError(() => Effect.ignore(Effect.interruptible(Effect.timeout(abort, "10 seconds"))))
    )
  })

  const read = (name: string) =>
    Stream.paginate(
      0,
      (from) =>
        send({ method: "GET", key: folder + name, range: `bytes=${from}-${from + rangeBytes - 1}` }).pipe(
          Effect.map(({ body, headers }): readonly [ReadonlyArray<Uint8Array>, Option.Option<number>] => {
            const next = from + body.length
            const total = Number(headers["content-range"]?.split("/")[1])
            return [[body], next > from && next < total ? Option.some(next) : Option.none()]
          }),
          // An empty object has no range.
          Effect.catchIf(
            ({ status }) => status === 416 && from === 0,
            () => Effect.succeed([[], Option.none()] as const)
          )
        )
    )

  /** A page can be short or empty. A partial listing would hide backups, so it is an error. */
  const list = Effect.gen(function*() {
    const keys: Array<string> = []
    let position: Readonly<Record<string, string>> = {}
    for (let pages = 0; pages < maxPages && keys.length <= maxListed; pages++) {
      const query = { "list-type": "2", prefix: folder + prefix, ...position }
      const { xml } = yield* send({ method: "GET", key: "", query, expects: "ListBucketResult" })
      const page = textsOf(xml, "Key")
      for (const key of page) keys.push(key.slice(folder.length))
      if (textsOf(xml, "IsTruncated")[0] !== "true") return keys
      const [token] = textsOf(xml, "NextContinuationToken")
      const after = page.at(-1)
      if (token && token === position["continuation-token"]) break
      if (token) position = { "continuation-token": token }
      else if (after !== undefined) position = { "start-after": after }
      else break
    }
    return yield* new OffsiteError({
      message: `the listing of ${location.url} is cut short, or has over ${maxListed} objects`
    })
  })

  const expiresBackups = (rule: Xml.Element): boolean =>
    findAll(rule, "NoncurrentVersionExpiration").length > 0 && findAll(rule, "Tag").length === 0 &&
    textsOf(rule, "Status")[0] === "Enabled" &&
    (folder + prefix).startsWith(textsOf(rule, "Prefix")[0] ?? "")
  const hasExpiry = Effect.match(
    send({ method: "GET", key: "", query: { lifecycle: "" }, expects: "LifecycleConfiguration" }),
    {
      onSuccess: ({ xml }) => findAll(xml, "Rule").some(expiresBackups),
      onFailure: () => false
    }
  )
  const versioned =
    "the bucket has versioning, so deleted backups still take up space; give it a lifecycle rule that " +
    "expires noncurrent versions, and let the credentials read that rule"

  return {
    put,
    read,
    list,
    remove: (name) => Effect.asVoid(send({ method: "DELETE", key: folder + name })),
    warnings: Effect.suspend(() =>
      isVersioned ? Effect.map(hasExpiry, (has) => has ? [] : [versioned]) : Effect.succeed([])
    )
  }
}
