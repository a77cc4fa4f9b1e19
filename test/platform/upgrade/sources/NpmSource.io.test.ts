import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { createHash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Packed from "./Packed.ts"
import * as Server from "./Server.ts"
import * as Sources from "./Sources.ts"

const integrityOf = (bytes: Uint8Array) => `sha512-${createHash("sha512").update(bytes).digest("base64")}`

/** Starts a registry that requires the token in `.npmrc`. */
const started = Effect.gen(function*() {
  const root = yield* Packed.folder
  const server = yield* Server.make
  const file = Path.join(root, "npmrc")
  Fs.writeFileSync(file, `registry=${server.origin}/npm\n${`//${server.host}/npm/`}:_authToken=\${RELEASE_TOKEN}\n`)
  const environment = { npm_config_userconfig: file, RELEASE_TOKEN: "opensesame" }
  const archive = yield* Packed.pack(Packed.filesOf("1.10.0"))
  const published = { dist: { tarball: `${server.origin}/npm/shoal/-/shoal.tgz`, integrity: integrityOf(archive) } }
  const versions: Record<string, object> = { "1.9.0": published, "1.10.0": published, "1.2.0": published }
  const pages: Record<string, () => Server.Answer> = {
    "/npm/shoal": () => ({ body: JSON.stringify({ name: "shoal", versions }) }),
    "/npm/shoal/-/shoal.tgz": () => ({ body: archive })
  }
  server.answer = ({ headers, url }) =>
    headers.authorization === "Bearer opensesame" ? pages[url]?.() ?? { status: 404 } : { status: 401 }
  return {
    root,
    server,
    archive,
    pages,
    versions,
    published,
    environment,
    source: yield* Sources.of("npm:shoal", root, { environment })
  }
})

describe("releases in an npm registry", () => {
  it.live("are found in any order and downloaded once to compute their digest", () =>
    Effect.gen(function*() {
      const { archive, published, server, source, versions } = yield* started
      versions["1.11.0"] = { ...published, deprecated: "does not start" }
      const release = Option.getOrThrow(yield* source.newest("1.0.0"))
      assert.deepStrictEqual([release.version, release.digest], ["1.10.0", Packed.digestOf(archive)])
      assert.deepStrictEqual(yield* source.newest("1.0.0"), Option.some(release))
      assert.deepStrictEqual(server.asked.map(({ url }) => url), ["/npm/shoal", "/npm/shoal/-/shoal.tgz", "/npm/shoal"])
      assert.isTrue(Fs.existsSync((yield* source.install(release)).entry))
    }))

  it.live("are rejected on an integrity mismatch", () =>
    Effect.gen(function*() {
      const { pages, source, versions } = yield* started
      pages["/npm/shoal/-/shoal.tgz"] = () => ({ body: "another one" })
      assert.match(
        yield* Sources.troubleOf(source.newest("1.0.0")),
        /^digest: .* does not match the registry's integrity hash/
      )
      versions["1.12.0"] = { dist: { tarball: "http://127.0.0.1/", integrity: "sha1-AAAA" } }
      delete versions["1.10.0"]
      delete versions["1.9.0"]
      delete versions["1.2.0"]
      assert.match(yield* Sources.troubleOf(source.newest("1.0.0")), /no sha256 or stronger hash/)
    }))

  it.live("suggest npm login when access is denied, without leaking the token", () =>
    Effect.gen(function*() {
      const { environment, source } = yield* started
      environment.RELEASE_TOKEN = "wrong"
      const trouble = yield* Sources.troubleOf(source.newest("1.0.0"))
      assert.match(trouble, /^unauthorized: .*: log in with `npm login`/)
      assert.notInclude(trouble, "wrong")
    }))

  it.live("report invalid package metadata", () =>
    Effect.gen(function*() {
      const { pages, source } = yield* started
      for (const body of ["<html>", "[]", "{}"]) {
        pages["/npm/shoal"] = () => ({ body })
        assert.match(
          yield* Sources.troubleOf(source.newest("1.0.0")),
          /^malformed: .*: check the registry URL in \.npmrc$/
        )
      }
    }))

  it.live("are not taken above the latest tag unless requested by version", () =>
    Effect.gen(function*() {
      const { pages, source, versions } = yield* started
      pages["/npm/shoal"] = () => ({
        body: JSON.stringify({ versions, "dist-tags": { latest: "1.9.0", next: "1.10.0" } })
      })
      assert.strictEqual(Sources.versionIn(yield* source.newest("1.0.0")), "1.9.0")
      assert.strictEqual(Sources.versionIn(yield* source.newest("1.9.0")), "none")
      assert.strictEqual(Sources.versionIn(yield* source.find("1.10.0")), "1.10.0")
    }))

  it.live("use the registry's login for tarballs on its origin, and nowhere else", () =>
    Effect.gen(function*() {
      const { archive, pages, published, server, source } = yield* started
      pages["/files/a.tgz"] = () => ({ body: archive })
      published.dist.tarball = `${server.origin}/files/a.tgz`
      assert.isTrue(Fs.existsSync((yield* source.install(Option.getOrThrow(yield* source.newest("1.0.0")))).entry))
      const other = yield* Server.make
      other.answer = () => ({ body: archive })
      published.dist.tarball = `${other.origin}/npm/a.tgz`
      yield* source.newest("1.0.0")
      assert.deepStrictEqual(other.asked.map(({ headers }) => headers.authorization), [undefined])
    }))

  it.live("accept a login in the registry's URL, however .npmrc is encoded, and never record it", () =>
    Effect.gen(function*() {
      const { environment, pages, published, server, source } = yield* started
      const registry = `http://ada:p%40ss@${server.host}/npm`
      published.dist.tarball = `${registry}/shoal/-/shoal.tgz`
      server.answer = ({ headers, url }) =>
        headers.authorization === `Basic ${btoa("ada:p@ss")}` ? pages[url]?.() : { status: 401 }
      for (const encoding of ["utf8", "utf16le"] as const) {
        Fs.writeFileSync(environment.npm_config_userconfig, `\uFEFFregistry=${registry}\r\n`, encoding)
        assert.strictEqual(
          Option.getOrThrow(yield* source.newest("1.0.0")).location,
          `${server.origin}/npm/shoal/-/shoal.tgz`
        )
      }
    }))

  it.live("report a version that has only a SHA-1 checksum", () =>
    Effect.gen(function*() {
      const { published, source, versions } = yield* started
      versions["1.11.0"] = { dist: { tarball: published.dist.tarball, shasum: "0".repeat(40) } }
      assert.match(yield* Sources.troubleOf(source.newest("1.10.0")), /1\.11\.0 has no sha256 or stronger hash/)
    }))
})
