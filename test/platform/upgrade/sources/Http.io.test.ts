import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Net from "node:net"
import * as Path from "node:path"
import { pipeline } from "node:stream"
import * as Zlib from "node:zlib"
import * as TlsServer from "../../../tools/TlsServer.ts"
import * as Packed from "./Packed.ts"
import * as Server from "./Server.ts"
import * as Sources from "./Sources.ts"

const started = Effect.gen(function*() {
  const server = yield* Server.make
  const archive = yield* Packed.pack(Packed.filesOf("1.1.0"))
  const list = JSON.stringify({ releases: [{ version: "1.1.0", url: "a.tgz", sha256: Packed.digestOf(archive) }] })
  const pages: Record<string, Server.Answer> = { "/release.json": { body: list }, "/a.tgz": { body: archive } }
  server.answer = ({ url }) => pages[new URL(url, server.origin).pathname] ?? { status: 404 }
  /** Installs the release and returns the path that it came from. */
  const install = Effect.fnUntraced(function*(environment: Record<string, string> = {}) {
    const root = yield* Packed.folder
    const source = yield* Sources.of(`${server.origin}/release.json`, root, {
      environment: { HOME: root, ...environment }
    })
    const { release } = yield* source.install(Option.getOrThrow(yield* source.newest("1.0.0")))
    return new URL(release.location).pathname
  })
  return { server, archive, list, pages, install }
})

/** Lists an empty npm registry behind a private CA, with extra lines in .npmrc. */
const privateRegistry = Effect.gen(function*() {
  const root = yield* Packed.folder
  const origin = yield* TlsServer.make((_, response) => response.end("{\"versions\":{}}"))
  const source = yield* Sources.of("npm:shoal", root, { environment: { HOME: root, npm_config_prefix: root } })
  const list = (...lines: ReadonlyArray<string>) => {
    Fs.writeFileSync(Path.join(root, ".npmrc"), [`registry=${origin}`, ...lines].join("\n"))
    return Effect.map(source.newest("1.0.0"), Sources.versionIn)
  }
  return { url: new URL(origin), list }
})

describe("requests to release servers", () => {
  it.live("find an archive next to the configured or the redirected list", () =>
    Effect.gen(function*() {
      const { archive, install, list, pages } = yield* started
      pages["/release.json"] = { status: 302, headers: { location: "/v3/release.json" } }
      pages["/v3/release.json"] = { body: list }
      assert.strictEqual(yield* install(), "/a.tgz")
      delete pages["/a.tgz"]
      pages["/v3/a.tgz"] = { body: archive }
      assert.strictEqual(yield* install(), "/v3/a.tgz")
    }))

  it.live("get the stored archive whatever its Content-Encoding", () =>
    Effect.gen(function*() {
      const { archive, install, list, pages } = yield* started
      pages["/release.json"] = { body: Zlib.gzipSync(list), headers: { "content-encoding": "gzip" } }
      const bodies = [
        ["gzip", archive],
        ["gzip", Zlib.gzipSync(archive)],
        ["br", Zlib.brotliCompressSync(archive)]
      ] as const
      for (const [encoding, body] of bodies) {
        pages["/a.tgz"] = { body, headers: { "content-encoding": encoding } }
        assert.strictEqual(yield* install(), "/a.tgz")
      }
    }))

  it.live("reject oversized, undecodable and misdirected responses", () =>
    Effect.gen(function*() {
      const { install, pages, server } = yield* started
      pages["/a.tgz"] = { body: Server.silent(), headers: { "content-length": "100000000" } }
      assert.include(yield* Sources.troubleOf(install()), "sent more than 64 MB")
      const headers = { "content-encoding": "gzip" }
      pages["/release.json"] = { body: Zlib.gzipSync(Buffer.alloc(5e6)), headers }
      assert.include(yield* Sources.troubleOf(install()), "sent more than 4 MB")
      pages["/release.json"] = { body: "plain", headers }
      assert.include(yield* Sources.troubleOf(install()), "does not match its Content-Encoding, gzip")
      pages["/release.json"] = { status: 302, headers: { location: `ftp://${server.host}/` } }
      assert.include(yield* Sources.troubleOf(install()), "ERR_INVALID_PROTOCOL")
    }))

  it.live("trust the CA in .npmrc", () =>
    Effect.gen(function*() {
      const { list } = yield* privateRegistry
      assert.include(yield* Sources.troubleOf(list()), "certificate was rejected")
      assert.strictEqual(yield* list(`cafile=${TlsServer.certFile}`), "none")
      assert.strictEqual(yield* list(`ca[]=${JSON.stringify(Fs.readFileSync(TlsServer.certFile, "utf8"))}`), "none")
    }))
})

describe("requests through a proxy", () => {
  it.live("follow HTTP_PROXY and NO_PROXY", () =>
    Effect.gen(function*() {
      const { install, server } = yield* started
      const proxy = yield* Server.make
      proxy.answer = server.answer
      yield* install({ HTTP_PROXY: proxy.origin })
      yield* install({ HTTP_PROXY: proxy.origin, NO_PROXY: "example.org, 127.0.0.1" })
      assert.isEmpty(proxy.asked)
      yield* install({ http_proxy: `ada:pw@${proxy.host}`, NO_PROXY: "example.org" })
      assert.deepStrictEqual(proxy.asked.map(({ url }) => url), [
        `${server.origin}/release.json`,
        `${server.origin}/a.tgz`
      ])
      assert.strictEqual(proxy.asked[0]?.headers["proxy-authorization"], `Basic ${btoa("ada:pw")}`)
    }))

  it.live("tunnel HTTPS through the proxy in .npmrc, and name it without its password when it refuses", () =>
    Effect.gen(function*() {
      const { list, url } = yield* privateRegistry
      const proxy = Http.createServer().on("connect", ({ headers }, socket) => {
        if (headers["proxy-authorization"] !== `Basic ${btoa("ada:right")}`) {
          return void socket.end("HTTP/1.1 407 No\r\n\r\n")
        }
        socket.write("HTTP/1.1 200 OK\r\n\r\n")
        pipeline(socket, Net.connect(Number(url.port), url.hostname), socket, () => {})
      })
      yield* Effect.addFinalizer(() => Effect.sync(() => proxy.close()))
      yield* Effect.callback<void>((resume) => void proxy.listen(0, "127.0.0.1", () => resume(Effect.void)))
      const host = `127.0.0.1:${(proxy.address() as Net.AddressInfo).port}`
      const through = (password: string) =>
        list(`https-proxy=http://ada:${password}@${host}`, "noproxy=example.org", `cafile=${TlsServer.certFile}`)
      assert.strictEqual(yield* through("right"), "none")
      const trouble = yield* Sources.troubleOf(through("hunter2"))
      assert.include(trouble, `the proxy http://${host}`)
      assert.notInclude(trouble, "hunter2")
    }))
})
