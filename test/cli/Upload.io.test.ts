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

const old = [409, {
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
        const result = yield* Upload.upload(server, { code, assets, needsAssets: true }, (sent, total) =>
          progress.push(`${sent}/${total}`))
        assert.deepStrictEqual(result, { code: assets.index, uploaded: 6 })
        assert.deepStrictEqual(progress, ["0/6", "6/6"])
        assert.deepStrictEqual(asked, [
          `POST /system/files {"digests":["aa","bb"]}`,
          "PUT /system/files/bb part b"
        ])
      })).pipe(Effect.provideService(Session, Sessions.make().session)))

  it.live("uploads nothing for a function without assets", () =>
    withNode(old, (server, asked) =>
      Effect.gen(function*() {
        assert.strictEqual((yield* Upload.upload(server, { code })).code, code)
        assert.deepStrictEqual(asked, [])
      })).pipe(Effect.provideService(Session, Sessions.make().session)))

  it.live("skips optional assets with a warning if the node does not support them", () =>
    Effect.gen(function*() {
      const { printed, session } = Sessions.make()
      const sent = (answer: readonly [number, unknown], needsAssets: boolean) =>
        withNode(answer, (server) => Upload.upload(server, { code, assets, needsAssets })).pipe(
          Effect.provideService(Session, session)
        )
      assert.strictEqual((yield* sent(old, false)).code, code)
      assert.match(
        printed.stderr,
        /^shoal: deployed without 2 files that the function's dependencies may need: n2 cannot run functions\n$/
      )
      assert.strictEqual((yield* sent([404, {}], false)).code, code)
      assert.strictEqual((yield* Effect.flip(sent(old, true))).message, "n2 cannot run functions")
      assert.match((yield* Effect.flip(sent([404, {}], true))).message, /upgrade the node and deploy again/)
      assert.match((yield* Effect.flip(sent([500, {}], false))).message, /POST \/system\/files returned 500/)
    }))
})
