/** Tests embedded members on loopback sockets. */
import { assert, describe, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as NodeMember from "../../../src/library/member/NodeMember.ts"
import { Membership } from "../../../src/library/membership/Membership.ts"
import { formatAddress, Transport } from "../../../src/library/membership/Transport.ts"
import * as PeerMeta from "../../../src/library/peers/PeerMeta.ts"
import * as PeerNetwork from "../../../src/library/peers/PeerNetwork.ts"
import * as PeerRpc from "../../../src/library/peers/PeerRpc.ts"
import * as Tags from "../../../src/library/peers/Tags.ts"
import * as NodeSettings from "../../../src/platform/config/NodeSettings.ts"

const keys = ["x5Yz1H0pE2wN0nq0a1yq0eXn9uZ8Y2y0tq3a8m1vKcM=", "3Jm0cX1nYk1Yb7kYp3w4n1z9q8r7s6t5u4v3w2x1y0A="] as const
const Place = Tags.define(Schema.Struct({ zone: Schema.String, slots: Schema.NumberFromString }))

const start = (options: Partial<NodeMember.Options> & { readonly name: string }) =>
  Effect.map(
    Layer.build(Layer.fresh(NodeMember.layer({ bind: "127.0.0.1:0", profile: "local", ...options }))),
    (context) => ({ ...Context.get(context, Membership), transport: Context.get(context, Transport) })
  )

const hasKey = () => process.env["SHOAL_KEY"] !== undefined

type Member = Membership["Service"]

const seedOf = ({ self }: Member) => Effect.map(self, ({ address }) => [formatAddress(address)])

/** Waits until the named member is seen with this status. */
const sees = ({ changes, members }: Member, name: string, status: string) =>
  changes.pipe(
    Stream.mapEffect(() => members),
    Stream.takeUntil((all) => all.some((member) => member.id === name && member.status === status)),
    Stream.runDrain,
    Effect.timeout("20 seconds")
  )

/** The log lines while `effect` runs. */
const logged = <A, E, R>(effect: Effect.Effect<A, E, R>) => {
  const lines: Array<string> = []
  const logger = Logger.make(({ message }) => void lines.push(`${Array.isArray(message) ? message[0] : message}`))
  return Effect.as(Effect.provide(effect, Logger.layer([logger])), lines)
}

describe("NodeMember", () => {
  it.live("joins with a cluster key, advertises its tags and leaves when its scope closes", () =>
    Effect.gen(function*() {
      const a = yield* start({ name: "a", keys: [keys[0]] })
      assert.isTrue(a.transport.secured)
      const scope = yield* Scope.make()
      const join = yield* seedOf(a)
      yield* start({
        name: "b",
        keys: [Redacted.make(keys[1]), Redacted.make(keys[0])],
        join,
        tags: Place.of({ zone: "eu", slots: 4 })
      }).pipe(Scope.provide(scope))
      yield* sees(a, "b", "alive")
      const tagged = yield* Effect.provideService(Place.members, Membership, a)
      assert.deepStrictEqual(tagged.map(({ member, tags }) => [member.id, tags]), [["b", { zone: "eu", slots: 4 }]])
      const ends: Array<string> = []
      yield* Effect.forkScoped(Stream.runForEach(a.changes, ({ _tag }) => Effect.sync(() => ends.push(_tag))))
      yield* Scope.close(scope, Exit.void)
      yield* sees(a, "b", "left")
      assert.notInclude(ends, "Failed")
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

  it.live("needs a key or an explicit option for any address but loopback", () =>
    Effect.gen(function*() {
      const everywhere = { name: "a", bind: "0.0.0.0:0", advertise: "127.0.0.1:0" }
      const refused = yield* Effect.flip(start(everywhere))
      assert.include(refused, { _tag: "InvalidConfig", field: "bind" })
      assert.match(refused.message, /`keys`.*`allowUnencrypted: true`/)
      yield* Effect.scoped(start({ ...everywhere, keys: [keys[0]] }))
      yield* Effect.scoped(start({ ...everywhere, allowUnencrypted: true }))

      const member = NodeMember.layer({ name: "a", bind: "127.0.0.1:0" })
      const calls = yield* Effect.flip(Layer.build(Layer.provide(PeerRpc.layer({ bind: "0.0.0.0:0" }), member)))
      assert.include(calls.message, "needs a cluster key")
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

  it.live("names an invalid setting without revealing a key", () =>
    Effect.gen(function*() {
      const problem = (options: Partial<NodeMember.Options>) =>
        Effect.map(Effect.flip(Effect.scoped(start({ name: "a", ...options }))), ({ message }) => message)
      const misspelled = yield* problem({ keys: [keys[0].slice(1)] })
      assert.match(misspelled, /setting "keys": a cluster key is 16, 24 or 32 random bytes in base64/)
      assert.notInclude(misspelled, keys[0].slice(4, 20))
      assert.match(
        yield* problem({ tags: { note: "x".repeat(600) } }),
        /setting "tags": the tags are too long.*\b512\b/
      )
      assert.match(yield* problem({ bind: "127.0.0.1" }), /setting "bind": the port is missing/)
      assert.match(yield* problem({ join: ["http://a"] }), /setting "join": .*URL/)
    }))

  it.live("reads the CLI's variables and removes the key from the environment", () =>
    Effect.gen(function*() {
      const folder = yield* Effect.acquireRelease(
        Effect.sync(() => Fs.mkdtempSync(Path.join(tmpdir(), "shoal-member-"))),
        (made) => Effect.sync(() => Fs.rmSync(made, { recursive: true, force: true }))
      )
      const file = Path.join(folder, "members.json")
      const variables = {
        SHOAL_NAME: "from-env",
        SHOAL_BIND: "127.0.0.1:0",
        SHOAL_KEY: keys[0],
        SHOAL_TAG: "zone=eu,slots=2",
        SHOAL_LABEL: "mine",
        SHOAL_MEMBERS_FILE: file,
        SHOAL_LOG_LEVEL: "error"
      }
      yield* Effect.acquireRelease(
        Effect.sync(() => Object.assign(process.env, variables)),
        () => Effect.sync(() => Object.keys(variables).forEach((name) => Reflect.deleteProperty(process.env, name)))
      )
      const built = Effect.gen(function*() {
        const { label, members, self } = yield* Membership
        assert.deepStrictEqual([label, (yield* self).id as string], ["mine", "from-env"])
        assert.isTrue((yield* Transport).secured)
        assert.deepStrictEqual((yield* members).map(Place.read), [Option.some({ zone: "eu", slots: 2 })])
        assert.isFalse(hasKey())
      }).pipe(Effect.provide(Layer.fresh(NodeMember.layerFromEnv)))
      const lines = yield* logged(Effect.andThen(built, built)) // The second member must still find the key.
      assert.deepStrictEqual(lines, [])
      assert.include(Fs.readFileSync(file, "utf8"), `"zone": "eu"`)
    }).pipe(Effect.scoped))

  it.live("prefers values from the program's ConfigProvider", () =>
    Effect.gen(function*() {
      const { members, self } = yield* Membership
      assert.strictEqual((yield* self).id, "from-provider")
      assert.deepStrictEqual((yield* members).map(Place.read), [Option.some({ zone: "us", slots: 3 })])
      assert.isTrue((yield* Transport).secured)
    }).pipe(
      Effect.provide(
        Layer.provide(
          Layer.fresh(NodeMember.layerFromEnv),
          ConfigProvider.layer(ConfigProvider.fromUnknown({
            SHOAL_NAME: "from-provider",
            SHOAL_BIND: "127.0.0.1:0",
            SHOAL_KEY: keys[0],
            SHOAL_TAG: ["zone=us", "slots=3"],
            SHOAL_LOG_LEVEL: "error"
          }))
        )
      )
    ))
})

describe("The variables of NodeMember.layerFromEnv", () => {
  const start = (variables: Record<string, string>) =>
    Layer.build(Layer.provide(
      Layer.fresh(NodeMember.layerFromEnv),
      ConfigProvider.layer(
        ConfigProvider.fromUnknown({ SHOAL_NAME: "a", SHOAL_BIND: "127.0.0.1:0", SHOAL_KEY: keys[0], ...variables })
      )
    ))

  it.live.each([
    ["SHOAL_NAME", "a b"],
    ["SHOAL_BIND", "7946"],
    ["SHOAL_ADVERTISE", "0.0.0.0:7946"],
    ["SHOAL_JOIN", "127.0.0.1:0"],
    ["SHOAL_DATAGRAM_SIZE", "100"],
    ["SHOAL_PROFILE", "fast"],
    ["SHOAL_TAG", "zone"],
    ["SHOAL_LABEL", "a b"],
    ["SHOAL_ON", "nothing=true"],
    ["SHOAL_HANDLER_TIMEOUT", "soon"],
    ["SHOAL_LOG_LEVEL", "loud"]
  ])("are checked as a node checks them: %s", ([name = "", value = ""]) =>
    Effect.gen(function*() {
      const env = { SHOAL_NAME: "a", [name]: value }
      const onNode = NodeSettings.resolve({ flags: {}, env, hostname: "h", home: "/h", version: "0", keyed: true })
      const { message } = yield* Effect.flip(start({ [name]: value }))
      assert.include(message, yield* Effect.flip(Effect.fromResult(onNode)))
    }))

  const rpcOf = (SHOAL_RPC: string, bind?: string) =>
    Effect.gen(function*() {
      const member = yield* start({ SHOAL_RPC })
      yield* Effect.provideContext(Layer.build(PeerNetwork.layer({ bind, tags: {} })), member)
      return PeerMeta.read((yield* Context.get(member, Membership).self).meta).rpc ?? assert.fail("no RPC address")
    })

  it.live("set the RPC address, unless a layer has its own", () =>
    Effect.gen(function*() {
      const free = yield* Effect.scoped(rpcOf(""))
      assert.strictEqual(yield* rpcOf(free), free)
      assert.notInclude((yield* logged(rpcOf(free, "127.0.0.1:0"))).join(), "SHOAL_RPC")
    }))

  it.live("only warn of an RPC address that is malformed, taken or out of the peers' reach", () =>
    Effect.gen(function*() {
      for (const value of ["7947", yield* rpcOf(""), "127.0.0.2:0"]) {
        assert.include((yield* logged(rpcOf(value))).join(), "ignored SHOAL_RPC", value)
      }
    }))

  it.live("may come from a node's configuration file, which may not have unknown settings", () =>
    Effect.gen(function*() {
      const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-member-"))
      yield* Effect.addFinalizer(() => Effect.sync(() => Fs.rmSync(folder, { recursive: true })))
      const file = Path.join(folder, "shoal.json")
      Fs.writeFileSync(file, JSON.stringify({ label: "shop", "public-tls": ":443", grant: ["a=/srv"] }))
      assert.strictEqual(Context.get(yield* start({ SHOAL_CONFIG: file }), Membership).label, "shop")
      Fs.writeFileSync(file, JSON.stringify({ lable: "shop" }))
      assert.include((yield* Effect.flip(start({ SHOAL_CONFIG: file }))).message, `unknown setting "lable"`)
    }))
})
