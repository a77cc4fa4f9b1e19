import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Net from "node:net"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Problems from "../../../src/library/actor/Problems.ts"
import * as NodeIsolation from "../../../src/node/gateway/NodeIsolation.ts"
import type { PathGrant } from "../../../src/platform/config/NodeConfig.ts"
import * as ProgramSettings from "../../../src/platform/config/ProgramSettings.ts"

const root = Fs.realpathSync(Fs.mkdtempSync(Path.join(tmpdir(), "shoal-grants-")))
afterAll(() => Fs.rmSync(root, { recursive: true }))
const at = (path: string) => Path.resolve(root, path)
for (const path of ["var/data/records", "var/database", "keys", "srv/inner"]) {
  Fs.mkdirSync(at(path), { recursive: true })
}
Fs.writeFileSync(at("keys/cluster.key"), "")
Fs.symlinkSync(at("var/data"), at("to-data"))
Fs.symlinkSync(at("srv"), at("to-srv"))

const prepare = (grants: ReadonlyArray<PathGrant>, hasKey = true) => {
  const settings = { name: "a", dataDir: at("var/data"), hiddenPaths: [at("keys/cluster.key")], grants }
  return NodeIsolation.prepare(Result.getOrThrow(ProgramSettings.resolve(settings)), { hasKey, homeDir: undefined })
}
const grant = (path: string, writable = false) => ({ function: "shop", path: at(path), writable })
const refusalOf = (...args: Parameters<typeof prepare>) => Effect.runSync(Effect.flip(prepare(...args))).message

describe("NodeIsolation", () => {
  it("resolves grants, including one beside the data directory", () => {
    const { grants, hidden } = Effect.runSync(prepare([grant("to-srv", true), grant("var/database")]))
    assert.deepStrictEqual(grants.map(({ source }) => source), [at("srv"), at("var/database")])
    assert.includeMembers([...hidden], [at("var/data"), at("keys/cluster.key")])
  })

  it("hides both a symlink to a private file and its target", () => {
    Fs.symlinkSync(at("keys/cluster.key"), at("srv/link.key"))
    const settings = { name: "a", dataDir: at("var/data"), hiddenPaths: [at("to-srv/link.key")] }
    const config = Result.getOrThrow(ProgramSettings.resolve(settings))
    const { hidden } = Effect.runSync(NodeIsolation.prepare(config, { hasKey: true, homeDir: undefined }))
    assert.includeMembers([...hidden], [at("srv/link.key"), at("keys/cluster.key")])
  })

  it("starts with a warning if a granted path is missing or is a socket", async () => {
    await using server = Net.createServer().listen(at("var/db.sock"))
    await once(server, "listening")
    const logged: Array<string> = []
    const logger = Logger.layer([Logger.make(({ message }) => logged.push(String(message)))])
    const preparing = prepare([grant("to-srv/run/db"), grant("var/db.sock"), grant("var/database")])
    const { grants } = Effect.runSync(Effect.provide(preparing, logger))
    assert.strictEqual(grants[0]?.source, at("srv/run/db"))
    assert.lengthOf(logged, 2)
    assert.include(logged[0], `shop cannot start until ${at("to-srv/run/db")} exists`)
    assert.include(logged[1], "grant its directory")
  })

  it("reports a granted path for as long as it is missing", () =>
    Effect.gen(function*() {
      const messages = Effect.map(Problems.list, (all) => all.map(({ message }) => message))
      const until = (count: number) =>
        Effect.repeat(Effect.delay(messages, "20 millis"), { until: ({ length }) => length === count })
      yield* NodeIsolation.watchGrants(yield* prepare([grant("srv/late", true), grant("var/database")]))
      assert.deepStrictEqual(yield* until(1), [`shop cannot start until ${at("srv/late")} exists`])
      Fs.mkdirSync(at("srv/late"))
      yield* until(0)
    }).pipe(Effect.scoped, Effect.provide([Problems.layer, Logger.layer([])]), Effect.runPromise))

  it("needs a cluster key", () => assert.include(refusalOf([], false), "shoal key generate"))

  it.each([
    ["is below a file", [grant("keys/cluster.key/a")], "or remove the grant"],
    ["is missing from the data directory", [grant("to-data/missing/too")], "private to the node"],
    ["contains the data directory", [grant("var")], "private to the node"],
    ["is inside the data directory", [grant("var/data/records")], "private to the node"],
    ["links to the data directory", [grant("to-data")], "private to the node"],
    ["contains the key file", [grant("keys")], "cluster.key"],
    ["is the root", [grant("/")], "private to the node"],
    ["contains the devices", [grant("/dev")], "other programs"],
    ["could change Node.js", [grant(Path.dirname(process.execPath), true)], "which the node runs"],
    ["another function could swap", [grant("srv/inner"), { ...grant("srv", true), function: "blog" }], "blog can write"]
  ])("refuses a path that %s", (_, grants, reason) => assert.include(refusalOf(grants), reason))
})
