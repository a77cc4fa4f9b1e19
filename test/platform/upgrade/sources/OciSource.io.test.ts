import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Packed from "./Packed.ts"
import * as Server from "./Server.ts"
import * as Sources from "./Sources.ts"

const types = [
  "application/vnd.oci.image.index.v1+json",
  "application/vnd.oci.image.manifest.v1+json",
  "application/vnd.docker.distribution.manifest.list.v2+json",
  "application/vnd.docker.distribution.manifest.v2+json"
]

const bytesOf = (value: unknown) => new TextEncoder().encode(JSON.stringify(value))

/** Starts a registry with two tags per page that requires the manifest type in `Accept`. */
const started = Effect.gen(function*() {
  const root = yield* Packed.folder
  const server = yield* Server.make
  const archive = yield* Packed.pack(Packed.filesOf("1.10.0"))
  const layer = { mediaType: "application/octet-stream", digest: Packed.digestOf(archive), size: archive.length }
  const config = { mediaType: "application/vnd.oci.empty.v1+json" }
  const manifest = bytesOf({ schemaVersion: 2, config, layers: [layer] })
  const digest = Packed.digestOf(manifest)
  const state = { tags: ["v1", "1.9.0", "2.0.0-rc.1", "latest", "1.10.0", "1.2.0"], manifest, archive, heads: true }
  const registry = ({ headers, method, url }: Server.ReceivedRequest): Server.Answer => {
    const { pathname, searchParams } = new URL(url, server.origin)
    if (pathname === "/v2/team/shoal/tags/list") {
      const from = Number(searchParams.get("from") ?? 0)
      const next = `</v2/team/shoal/tags/list?n=2&from=${from + 2}>; rel="next"`
      const body = JSON.stringify({ name: "team/shoal", tags: state.tags.slice(from, from + 2) })
      return { body, headers: from + 2 < state.tags.length ? { link: next } : {} }
    }
    if (/^\/v2\/team\/shoal\/manifests\/(?:1\.10\.0|sha256:)/.test(pathname)) {
      if (!types.every((type) => headers.accept?.includes(type) === true)) return { status: 404 }
      const isTold = method === "HEAD" && state.heads
      return { body: state.manifest, headers: isTold ? { "docker-content-digest": digest } : {} }
    }
    return pathname === `/v2/team/shoal/blobs/${layer.digest}` ? { body: state.archive } : { status: 404 }
  }
  server.answer = registry
  const source = yield* Sources.of(`oci://${server.host}/team/shoal`, root, {
    environment: { DOCKER_CONFIG: root, HOME: root }
  })
  const paths = () => server.asked.map(({ method, url }) => `${method} ${url.split("?", 1)[0]}`)
  return { root, server, registry, state, digest, source, paths }
})

describe("releases in an OCI registry", () => {
  it.live("are chosen after the last page, looked up without being fetched, and installed by digest", () =>
    Effect.gen(function*() {
      const { digest, paths, server, source } = yield* started
      const release = Option.getOrThrow(yield* source.newest("1.0.0"))
      assert.deepStrictEqual(release, {
        version: "1.10.0",
        digest,
        location: `oci://${server.host}/team/shoal@${digest}`
      })
      const list = "GET /v2/team/shoal/tags/list"
      assert.deepStrictEqual(paths(), [list, list, list, "HEAD /v2/team/shoal/manifests/1.10.0"])
      const { entry } = yield* source.install(release)
      assert.strictEqual(spawnSync(process.execPath, [entry], { encoding: "utf8" }).stdout, "1.10.0\n")
    }))

  it.live("are hashed if the digest header is missing, and images are not downloaded", () =>
    Effect.gen(function*() {
      const { server, source, state } = yield* started
      state.heads = false
      state.manifest = bytesOf({ config: { mediaType: "application/vnd.oci.image.config.v1+json" }, layers: [] })
      const digest = Packed.digestOf(state.manifest)
      const release = Option.getOrThrow(yield* source.newest("1.0.0"))
      assert.strictEqual(release.digest, digest)
      assert.strictEqual((yield* source.install(release)).entry, `${server.host}/team/shoal@${digest}`)
    }))

  it.live("are rejected on a digest mismatch", () =>
    Effect.gen(function*() {
      const { root, source, state } = yield* started
      const release = Option.getOrThrow(yield* source.newest("1.0.0"))
      state.archive = yield* Packed.pack(Packed.filesOf("1.10.0", { description: "another one" }))
      assert.match(yield* Sources.troubleOf(source.install(release)), /^digest: .* sent content that does not match/)
      state.manifest = bytesOf({})
      assert.match(yield* Sources.troubleOf(source.install(release)), /^digest: .* sent content that does not match/)
      assert.deepStrictEqual(Fs.readdirSync(root), [])
    }))

  it.live("are not requested another way after a rejection", () =>
    Effect.gen(function*() {
      const { paths, registry, server, source } = yield* started
      server.answer = (asked) =>
        asked.method === "HEAD" ? { status: 429, headers: { "retry-after": "60" } } : registry(asked)
      const trouble = yield* Effect.flip(source.newest("1.0.0"))
      assert.deepStrictEqual([trouble.reason, trouble.waitMs], ["rate-limited", 60_000])
      assert.strictEqual(paths().filter((path) => path.includes("manifests")).length, 1)
    }))

  it.effect("reuse a token until it expires", () =>
    Effect.gen(function*() {
      const { paths, registry, root, server, source } = yield* started
      const auth = Buffer.from("ci:secret").toString("base64")
      const challenge = `Bearer realm="${server.origin}/token",service="registry",scope="repository:team/shoal:pull"`
      server.answer = (asked) => {
        if (asked.url.startsWith("/token")) {
          const query = new URL(asked.url, server.origin).searchParams
          assert.deepStrictEqual([query.get("service"), query.get("scope")], ["registry", "repository:team/shoal:pull"])
          return asked.headers.authorization === `Basic ${auth}`
            ? { body: JSON.stringify({ token: "once", expires_in: 300 }) }
            : { status: 401 }
        }
        return asked.headers.authorization === "Bearer once"
          ? registry(asked)
          : { status: 401, headers: { "www-authenticate": challenge } }
      }
      assert.match(
        yield* Sources.troubleOf(source.newest("1.0.0")),
        /^unauthorized: .*: log in on this machine with `podman login/
      )
      Fs.writeFileSync(Path.join(root, "config.json"), JSON.stringify({ auths: { [server.host]: { auth } } }))
      server.asked.length = 0
      for (const _ of [1, 2, 3]) yield* source.newest("1.0.0")
      assert.strictEqual(paths().filter((path) => path === "GET /token").length, 1)
      yield* TestClock.adjust("5 minutes")
      yield* source.newest("1.0.0")
      assert.strictEqual(paths().filter((path) => path === "GET /token").length, 2)
    }))

  it.live("never send credentials to an unencrypted token server", () =>
    Effect.gen(function*() {
      const { root, server, source } = yield* started
      const auths = { [server.host]: { auth: "c2VjcmV0" } }
      Fs.writeFileSync(Path.join(root, "config.json"), JSON.stringify({ auths }))
      const challenge = "Bearer realm=\"http://tokens.example/token\""
      server.answer = () => ({ status: 401, headers: { "www-authenticate": challenge } })
      assert.match(yield* Sources.troubleOf(source.newest("1.0.0")), /insecure token server/)
    }))

  it.live("are listed with a page limit", () =>
    Effect.gen(function*() {
      const { server, source } = yield* started
      const tags = Array.from({ length: 60_000 }, (_, i) => `1.0.${i}`)
      server.answer = ({ url }) => ({ body: JSON.stringify({ tags }), headers: { link: `<${url}>; rel="next"` } })
      assert.match(
        yield* Sources.troubleOf(source.newest("1.0.0")),
        /^malformed: .* too many pages of tags: remove old tags/
      )
      assert.strictEqual(server.asked.length, 2)
    }))

  it.live("are found past a full page that has no Link header", () =>
    Effect.gen(function*() {
      const { registry, server, source } = yield* started
      const tags = [...Array.from({ length: 1000 }, (_, i) => `0-build-${i}`), "1.10.0"]
      server.answer = (asked) => {
        const from = tags.indexOf(new URL(asked.url, server.origin).searchParams.get("last") ?? "") + 1
        return asked.url.includes("/tags/")
          ? { body: bytesOf({ tags: tags.slice(from, from + 1000) }) }
          : registry(asked)
      }
      assert.strictEqual(Sources.versionIn(yield* source.newest("1.0.0")), "1.10.0")
      // A registry that ignores `last`.
      server.answer = (asked) =>
        asked.url.includes("/tags/") ? { body: bytesOf({ tags: tags.slice(1) }) } : registry(asked)
      assert.strictEqual(Sources.versionIn(yield* source.newest("1.0.0")), "1.10.0")
    }))

  it.live("name a missing credential helper, and exchange an identity token", () =>
    Effect.gen(function*() {
      const { registry, root, server, source } = yield* started
      server.answer = (asked) => {
        if (asked.headers.authorization === "Bearer access") return registry(asked)
        return new URLSearchParams(asked.body.toString()).get("refresh_token") === "refresh"
          ? { body: bytesOf({ access_token: "access" }) }
          : { status: 401, headers: { "www-authenticate": `Bearer realm="${server.origin}/token"` } }
      }
      const save = (config: object) => Fs.writeFileSync(Path.join(root, "config.json"), bytesOf(config))
      save({ credsStore: "missing" })
      assert.include(yield* Sources.troubleOf(source.newest("1.0.0")), "docker-credential-missing is not installed")
      save({ auths: { [`${server.host}/team`]: { identitytoken: "refresh" } } })
      assert.strictEqual(Sources.versionIn(yield* source.newest("1.0.0")), "1.10.0")
    }))
})
