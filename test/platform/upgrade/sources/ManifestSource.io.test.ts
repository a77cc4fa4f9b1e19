import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Packed from "./Packed.ts"
import * as Server from "./Server.ts"
import * as Sources from "./Sources.ts"

const started = Effect.gen(function*() {
  const root = yield* Packed.folder
  const server = yield* Server.make
  const archive = yield* Packed.pack(Packed.filesOf("1.1.0"))
  const entry = { version: "1.1.0", url: "files/new.tgz", sha256: Packed.digestOf(archive).slice(7) }
  const list = (entries: ReadonlyArray<object>) => JSON.stringify({ releases: entries })
  const pages: Record<string, Server.Answer> = {
    "/a/release.json": { body: list([entry]) },
    "/a/files/new.tgz": { body: archive }
  }
  server.answer = ({ url }) => pages[url] ?? { status: 404 }
  const source = yield* Sources.of(`${server.origin}/a/release.json`, root)
  return { root, server, archive, entry, list, pages, source }
})

describe("a release.json source", () => {
  it.live("installs the listed archive", () =>
    Effect.gen(function*() {
      const { entry, list, pages, server, source } = yield* started
      pages["/a/release.json"] = {
        body: `\uFEFF${list([{ ...entry, version: "0.9.0" }, entry, { ...entry, version: "3.0.0" }])}`
      }
      const release = Option.getOrThrow(yield* source.newest("1.0.0"))
      assert.strictEqual(release.location, `${server.origin}/a/files/new.tgz`)
      const installed = yield* source.install(release)
      assert.strictEqual(spawnSync(process.execPath, [installed.entry], { encoding: "utf8" }).stdout, "1.1.0\n")
      const before = server.asked.length
      assert.deepStrictEqual(yield* source.install(release), installed)
      assert.strictEqual(server.asked.length, before)
    }))

  it.live("refuses an unsigned list over plain HTTP from another machine, without asking for it", () =>
    Effect.gen(function*() {
      const { root, server } = yield* started
      const address = "http://releases.test/release.json"
      const environment = { HTTP_PROXY: server.origin }
      const plain = yield* Sources.of(address, root, { environment })
      assert.match((yield* Effect.flip(plain.newest("1.0.0"))).message, /use HTTPS, or sign/)
      assert.isEmpty(server.asked)

      const key = "MCowBQYDK2VwAyEAKloYNyveWrR4PDSI1TxKsRrKtzFJcrG+Spf5CY86GMM="
      yield* Effect.ignore((yield* Sources.of(address, root, { environment, key })).newest("1.0.0"))
      assert.isNotEmpty(server.asked)
    }))

  it.live("revalidates the list by ETag", () =>
    Effect.gen(function*() {
      const { entry, list, server, source } = yield* started
      server.answer = ({ headers }) =>
        headers["if-none-match"] === "\"1\"" ? { status: 304 } : { headers: { etag: "\"1\"" }, body: list([entry]) }
      for (const _ of [1, 2, 3]) assert.strictEqual(Sources.versionIn(yield* source.newest("1.0.0")), "1.1.0")
      assert.deepStrictEqual(server.asked.map(({ headers }) => headers["if-none-match"]), [undefined, "\"1\"", "\"1\""])
    }))

  it.live("explains why a list is invalid", () =>
    Effect.gen(function*() {
      const { entry, list, pages, source } = yield* started
      const { sha256: _, ...without } = entry
      const cases: ReadonlyArray<readonly [string, RegExp]> = [
        ["{ \"releases\": [,] }", /release\.json is not valid JSON at line 1: /],
        ["<html>", /is not valid JSON/],
        ["[]", /has no "releases"/],
        [
          list([entry, { ...entry, sha265: "" }]),
          /release 2 has an unknown field \("sha265"\): valid fields are version, url, sha256, signature/
        ],
        [list([without]), /release 1 has an invalid "sha256" field \(got nothing\): use the 64 hex digits/],
        [list([{ ...entry, version: "1.1" }]), /has an invalid "version" field \(got "1\.1"\): use a full version/],
        [list([{ ...entry, url: "file:///etc/passwd" }]), /has an invalid "url" field \(got "file:/],
        [list([{ ...entry, url: "http://me:secret@127.0.0.1/x.tgz" }]), /remove the credentials/]
      ]
      for (const [body, expected] of cases) {
        pages["/a/release.json"] = { body }
        const trouble = yield* Sources.troubleOf(source.newest("1.0.0"))
        assert.match(trouble, expected)
        assert.match(trouble, /^malformed: /)
        assert.notInclude(trouble, "secret")
      }
    }))

  it.live("rejects an archive with the wrong digest or version", () =>
    Effect.gen(function*() {
      const { archive, entry, list, pages, root, source } = yield* started
      const release = Option.getOrThrow(yield* source.newest("1.0.0"))
      pages["/a/files/new.tgz"] = { body: archive.subarray(1) }
      assert.match(yield* Sources.troubleOf(source.install(release)), /^digest: /)
      pages["/a/files/new.tgz"] = { body: archive }
      pages["/a/release.json"] = { body: list([{ ...entry, version: "1.2.0" }]) }
      const other = Option.getOrThrow(yield* source.newest("1.0.0"))
      assert.match(
        yield* Sources.troubleOf(source.install(other)),
        /listed as release 1\.2\.0 contains version 1\.1\.0/
      )
      assert.deepStrictEqual(Fs.readdirSync(root), [])
    }))

  it.live("reports HTTP errors and Retry-After", () =>
    Effect.gen(function*() {
      const { server, source } = yield* started
      const cases: ReadonlyArray<readonly [Server.Answer, RegExp, number | undefined]> = [
        [{ status: 401 }, /^unauthorized: .* denied access \(401\): /, undefined],
        [{ status: 404 }, /^not-found: .* check the address/, undefined],
        [{ status: 429 }, /^rate-limited: /, undefined],
        [{ status: 429, headers: { "retry-after": "120" } }, /^rate-limited: /, 120_000],
        [{ status: 429, headers: { "retry-after": "soon" } }, /^rate-limited: /, undefined],
        [{ status: 503, headers: { "retry-after": "7" } }, /^unreachable: .* status 503/, 7000]
      ]
      for (const [answer, expected, waitMs] of cases) {
        server.answer = () => answer
        const trouble = yield* Effect.flip(source.newest("1.0.0"))
        assert.match(`${trouble.reason}: ${trouble.message}`, expected)
        assert.strictEqual(trouble.waitMs, waitMs)
      }
    }))

  it.live("follows a limited number of redirects", () =>
    Effect.gen(function*() {
      const { entry, list, server, source } = yield* started
      server.answer = ({ url }) =>
        url === "/there" ? { body: list([entry]) } : { status: 302, headers: { location: "/there" } }
      const release = Option.getOrThrow(yield* source.newest("1.0.0"))
      assert.strictEqual(release.location, `${server.origin}/a/files/new.tgz`, "relative to the address that was given")
      server.asked.length = 0
      server.answer = ({ url }) => ({ status: 302, headers: { location: `${url}x` } })
      assert.match(yield* Sources.troubleOf(source.newest("1.0.0")), /redirects more than 5 times/)
      assert.strictEqual(server.asked.length, 6)
    }))

  it.live("stops reading an oversized list", () =>
    Effect.gen(function*() {
      const { server, source } = yield* started
      server.answer = () => ({ body: " ".repeat(5 * 1024 * 1024) })
      assert.match(yield* Sources.troubleOf(source.newest("1.0.0")), /^malformed: .* sent more than 4 MB/)
    }))

  it.live("reports an unreachable server without leaking secrets from the URL", () =>
    Effect.gen(function*() {
      const root = yield* Packed.folder
      const { origin } = yield* Effect.scoped(Server.make)
      const source = yield* Sources.of(`${origin}/release.json?token=secret`, root)
      const trouble = yield* Sources.troubleOf(source.newest("1.0.0"))
      assert.match(
        trouble,
        /^unreachable: .*release\.json cannot be reached because the connection failed \(ECONNREFUSED\): check the address/
      )
      assert.notInclude(trouble + source.name, "secret")
    }))

  it.effect("times out when the server does not respond", () =>
    Effect.gen(function*() {
      const { server, source } = yield* started
      const isAsked = new Promise<void>((resolve) => {
        server.answer = () => {
          resolve()
          return undefined
        }
      })
      const trouble = yield* Effect.forkChild(Sources.troubleOf(source.newest("1.0.0")))
      yield* Effect.promise(() => isAsked)
      yield* TestClock.adjust("30 seconds")
      assert.match(yield* Fiber.join(trouble), /^unreachable: .* did not respond within 30s/)
    }))
})
