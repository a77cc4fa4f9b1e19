/** Checks that the master reports errors from every kind of source, backs off, and upgrades only after recovery. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Fs from "node:fs"
import { waitUntil } from "../../../tools/Waiting.ts"
import * as Master from "./Master.ts"
import * as Packed from "./Packed.ts"
import * as Server from "./Server.ts"
import * as Sources from "./Sources.ts"

/** One server provides release 1.1.0 through all three kinds of source. */
const kinds = {
  "a list": (host: string) => `http://${host}/release.json`,
  "an npm registry": () => "npm:shoal",
  "an OCI registry": (host: string) => `oci://${host}/shoal`
}

const started = (kind: keyof typeof kinds) =>
  Effect.gen(function*() {
    const root = yield* Packed.folder
    const server = yield* Server.make
    const archive = yield* Packed.pack(Packed.filesOf("1.1.0"))
    const digest = Packed.digestOf(archive)
    const integrity = `sha256-${Buffer.from(digest.slice(7), "hex").toString("base64")}`
    const dist = { tarball: `${server.origin}/shoal.tgz`, integrity }
    const pages: Readonly<Record<string, Server.Answer>> = {
      "/release.json": {
        body: JSON.stringify({ releases: [{ version: "1.1.0", url: "shoal.tgz", sha256: digest.slice(7) }] })
      },
      "/shoal": { body: JSON.stringify({ versions: { "1.1.0": { dist } } }) },
      "/shoal.tgz": { body: archive },
      "/v2/shoal/tags/list?n=1000": { body: JSON.stringify({ tags: ["1.1.0"] }) },
      "/v2/shoal/manifests/1.1.0": { headers: { "docker-content-digest": digest } }
    }
    const healthy = ({ url }: Server.ReceivedRequest): Server.Answer => pages[url] ?? { status: 404 }
    server.answer = healthy
    const environment = { npm_config_registry: server.origin, npm_config_userconfig: root, DOCKER_CONFIG: root }
    const source = yield* Sources.of(kinds[kind](server.host), root, { environment })
    return { root, server, healthy, source }
  })

const troubles: ReadonlyArray<readonly [string, () => Server.Answer, RegExp, least?: number]> = [
  ["refuses access", () => ({ status: 401 }), /denied access \(401\): /],
  ["has had enough", () => ({ status: 429 }), /rate limiting requests \(429\)/],
  [
    "names its own time",
    () => ({ status: 429, headers: { "retry-after": "7200" } }),
    /rate limiting requests \(429\)/,
    7_200_000
  ],
  [
    "limits the rate with 403",
    () => ({ status: 403, headers: { "retry-after": "7200" } }),
    /rate limiting requests/,
    7_200_000
  ],
  ["is broken", () => ({ status: 500 }), /responded with status 500; /],
  [
    "answers something else",
    () => ({ body: "<html>Welcome</html>" }),
    /is not valid JSON|did not return a list of tags/
  ],
  ["never ends its answer", () => ({ body: Server.endless() }), /sent more than \d+ MB: /]
]

for (const kind of Object.keys(kinds) as ReadonlyArray<keyof typeof kinds>) {
  describe(`${kind} of releases`, () => {
    for (const [what, answer, reason, least = 0] of troubles) {
      it.live(`that ${what} is reported and polled with backoff until it recovers`, () =>
        Effect.gen(function*() {
          const { healthy, root, server, source } = yield* started(kind)
          server.answer = answer
          const master = yield* Master.of(source)
          yield* Effect.promise(() => waitUntil("four looks", () => master.pauses.length >= 4))
          assert.match(master.record().problem ?? "", reason)
          assert.isUndefined(master.record().upgrade)
          const [first = 0, ...later] = master.pauses.slice(0, 4)
          assert.isAtLeast(first, Math.max(60_000, least))
          if (least === 0) assert.isTrue(later.every((pause, i) => pause > 1.5 * (master.pauses[i] ?? 0)))
          assert.deepStrictEqual(Fs.readdirSync(root), [])
          server.answer = healthy
          const begun = () => master.record().upgrade?.program.version
          assert.strictEqual(yield* Effect.promise(() => waitUntil("the release", begun)), "1.1.0")
          assert.isUndefined(master.record().problem)
        }))
    }

    it.effect("that stalls mid-response times out", () =>
      Effect.gen(function*() {
        const { server, source } = yield* started(kind)
        const isAsked = new Promise<void>((resolve) => {
          server.answer = () => {
            resolve()
            return { body: Server.silent() }
          }
        })
        const trouble = yield* Effect.forkChild(Sources.troubleOf(source.newest("1.0.0")))
        yield* Effect.promise(() => isAsked)
        yield* TestClock.adjust("30 seconds")
        assert.match(yield* Fiber.join(trouble), /^unreachable: .* did not respond within 30s/)
      }))
  })
}
