import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import type { AssetPack } from "../../src/bundler/AssetPack.ts"
import * as Upload from "../../src/cli/deploy/Upload.ts"
import { Session } from "../../src/cli/Session.ts"
import * as Sessions from "./fixtures/Sessions.ts"

const code = Buffer.from("code")
const assets: AssetPack = {
  index: Buffer.from("index"),
  parts: new Map([["aa", Buffer.from("part a")], ["bb", Buffer.from("part b")]]),
  sizes: new Map([["aa", 6], ["bb", 6]]),
  recipe: { source: "", entry: "", files: [] },
  listing: [],
  files: 3,
  bytes: 100
}

/** Runs a fake node that records requests and returns the given response to the first. */
const withNode = <A, E>(
  answer: readonly [status: number, body: unknown],
  use: (server: URL, asked: ReadonlyArray<string>) => Effect.Effect<A, E, Session>
) =>
  Effect.acquireUseRelease(
    Effect.promise(async () => {
      const asked: Array<string> = []
      const server = Http.createServer((request, response) => {
        const chunks: Array<Buffer> = []
        request.on("data", (chunk: Buffer) => chunks.push(chunk)).on("end", () => {
          asked.push(`${request.method} ${request.url} ${Buffer.concat(chunks).toString()}`)
          const [status, body] = request.method === "POST" ? answer : [200, {}]
          response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body))
        })
      })
      await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
      return { asked, server, url: new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`) }
    }),
    ({ asked, url }) => use(url, asked),
    ({ server }) => Effect.sync(() => server.close())
  )

const refusal = [409, {
  component: "admin",
  reason: "not-ready",
  retryable: true,
  message: "n2 cannot run functions"
}] as const

describe("Upload", () => {
  it.live("uploads the missing parts and returns the index", () =>
    withNode([200, { missing: ["bb"] }], (server, asked) =>
      Effect.gen(function*() {
        const progress: Array<string> = []
        const result = yield* Upload.upload(
          server,
          { code, assets },
          (sent, total) => progress.push(`${sent}/${total}`)
        )
        assert.deepStrictEqual(result, { code: assets.index, uploaded: 6 })
        assert.deepStrictEqual(progress, ["0/6", "6/6"])
        assert.deepStrictEqual(asked, [
          `POST /system/files {"digests":["aa","bb"]}`,
          "PUT /system/files/bb part b"
        ])
      })).pipe(Effect.provideService(Session, Sessions.make().session)))

  it.live("uploads nothing for a function without assets", () =>
    withNode(refusal, (server, asked) =>
      Effect.gen(function*() {
        assert.strictEqual((yield* Upload.upload(server, { code })).code, code)
        assert.deepStrictEqual(asked, [])
      })).pipe(Effect.provideService(Session, Sessions.make().session)))

  it.live("fails if the node refuses the assets", () =>
    Effect.gen(function*() {
      const failure = (answer: readonly [number, unknown]) =>
        Effect.flip(withNode(answer, (server) => Upload.upload(server, { code, assets })))
      assert.include((yield* failure(refusal)).message, "n2 cannot run functions")
      assert.include((yield* failure([500, {}])).message, "POST /system/files returned 500")

      const tooOld = yield* failure([404, { component: "admin", reason: "not-found" }])
      assert.strictEqual(tooOld.reason, "unsupported")
      assert.match(tooOld.message, /is too old for this command: it has no POST \/system\/files$/)
    }).pipe(Effect.provideService(Session, Sessions.make().session)))
})
