/** Responses that the S3 API allows, but that the real servers in `Bucket.extended.test.ts` do not send. */
import { afterEach, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { hash } from "node:crypto"
import { once } from "node:events"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import { buffer } from "node:stream/consumers"
import * as Bucket from "../../../../src/platform/backup/offsite/Bucket.ts"

let server: Http.Server | undefined
afterEach(() => server?.close().closeAllConnections())

const serve = async (
  respond: (query: URLSearchParams, request: Http.IncomingMessage, body: Buffer) => string | number
) => {
  server = Http.createServer(async (request, response) => {
    const result = respond(new URL(request.url ?? "", "http://s3").searchParams, request, await buffer(request))
    if (typeof result === "number") response.writeHead(result).end()
    else response.end(result)
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return Bucket.make(
    { url: "s3://bucket", endpoint },
    { credentials: { accessKeyId: "a", secretAccessKey: "b" }, retries: 0 }
  )
}

const page = (keys: ReadonlyArray<string>, token?: string) =>
  `<ListBucketResult><IsTruncated>${token !== undefined}</IsTruncated>${
    keys.map((key) => `<Contents><Key>${key}</Key></Contents>`).join("")
  }${token ? `<NextContinuationToken>${token}</NextContinuationToken>` : ""}</ListBucketResult>`

const failureOf = (effect: Effect.Effect<unknown, Error>) =>
  Effect.runPromise(Effect.map(Effect.flip(Effect.asVoid(effect)), (_) => _.message))

it("follows a listing through empty pages, with or without tokens", async () => {
  const pages: Record<string, string> = {
    "": page([], "1+/&amp;&#34;&#x3d;"),
    "1+/&\"=": page(["shoal-a"], ""),
    "shoal-a": page([], "3"),
    "3": page(["shoal-b"])
  }
  const { list } = await serve((query) =>
    pages[query.get("continuation-token") ?? query.get("start-after") ?? ""] ?? 400
  )
  expect(await Effect.runPromise(list)).toEqual(["shoal-a", "shoal-b"])
})

it.each(["", "<html>Sign in</html>", page(["shoal-a"]).slice(0, -10)])("rejects %j as a listing", async (text) => {
  expect(await failureOf((await serve(() => text)).list)).toContain("without a ListBucketResult")
})

it.each(["", "again"])("rejects a listing that does not end (token %j)", async (token) => {
  expect(await failureOf((await serve(() => page([], token))).list)).toContain("is cut short")
})

const large = Stream.succeed(Buffer.alloc(17 * 1024 * 1024))

it("sends the checksum that Object Lock requires with every object and part", async () => {
  const { put } = await serve((query, { headers, method }, body) => {
    if (method === "PUT") return headers["content-md5"] === hash("md5", body, "base64") ? 200 : 400
    return query.has("uploads") ? "<UploadId>1</UploadId>" : " \n <CompleteMultipartUploadResult/>"
  })
  await expect(Effect.runPromise(Effect.andThen(put("small", Stream.empty), put("large", large)))).resolves
    .toBeUndefined()
})

it.each([["  <Error><Code>InternalError</Code></Error>", "InternalError"], ["  ", "without a Complete"], [404, "404"]])(
  "fails and aborts an upload whose completion gives %j and no object",
  async (completion, message) => {
    const methods: Array<string | undefined> = []
    const { put } = await serve((query, { method }) => {
      methods.push(method)
      if (method === "POST") return query.has("uploads") ? "<UploadId>1</UploadId>" : completion
      return method === "HEAD" ? 404 : 200
    })
    expect(await failureOf(put("large", large))).toContain(message)
    expect(methods.at(-1)).toBe("DELETE")
  }
)

it.each([["no space left on device", true], ["input/output error", false]])(
  "tells whether an internal error with the cause %j means that the bucket is full",
  async (cause, isFull) => {
    const error = `<Error><Code>InternalError</Code><Message>cause(${cause})</Message></Error>`
    const { put } = await serve((query, { method }) =>
      query.has("uploads") ? "<UploadId>1</UploadId>" : method === "POST" ? error : method === "HEAD" ? 404 : 200
    )
    expect(await Effect.runPromise(Effect.flip(put("large", large)))).toMatchObject({ isFull })
  }
)
