import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Socket from "effect/socket/Socket"
import * as Stream from "effect/Stream"
import type { Change } from "../../../src/library/membership/Changes.ts"
import * as Config from "../../../src/library/membership/Config.ts"
import * as Transport from "../../../src/library/membership/Transport.ts"
import { id } from "../../../src/library/swim/Member.ts"
import type { Message } from "../../../src/library/swim/Message.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"
import * as Envelope from "../../../src/library/wire/Envelope.ts"
import * as StreamFrame from "../../../src/library/wire/StreamFrame.ts"
import * as Newer from "../wire/Newer.ts"
import { Cluster, type Node } from "./Cluster.ts"

const seed = ["10.0.0.1:7946"]

/** Starts `count` members, using the first as the seed. */
const joined = (cluster: Cluster, count: number): readonly [Node, Node, ...Array<Node>] => {
  const member = (i: number) => cluster.start(`n${i}`, `10.0.0.${i}`, i === 1 ? {} : { join: seed })
  const nodes: [Node, Node, ...Array<Node>] = [member(1), member(2)]
  for (let i = 3; i <= count; i++) nodes.push(member(i))
  cluster.agree(nodes, nodes.map((node) => `${node.name}:alive`), 10_000)
  return nodes
}

const last = (nodes: readonly [Node, Node, ...Array<Node>]): Node => nodes.at(-1) ?? nodes[1]

const tags = (node: Node): Array<string> =>
  node.changes.map((change) => "member" in change ? `${change._tag} ${change.member.id}` : change._tag)

describe("Membership on a simulated network", () => {
  it("lets five members that join through one seed see each other", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 5)
    for (const node of nodes) {
      assert.strictEqual(tags(node)[0], "Snapshot")
      cluster.run(node.service.ready, 1)
    }
  })

  it("reports a killed member as failed everywhere", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 4)
    cluster.kill(last(nodes))
    const rest = nodes.slice(0, 3)
    cluster.agree(rest, ["n1:alive", "n2:alive", "n3:alive", "n4:dead"], 20_000)
    for (const node of rest) assert.include(tags(node), "Failed n4")
  })

  it("reports a graceful leave, and completes it once enough peers know", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 4)
    const rest = nodes.slice(0, 3)
    const before = cluster.world.now
    cluster.run(last(nodes).service.leave, 10_000)
    assert.isBelow(cluster.world.now - before, 1000)
    cluster.agree(rest, ["n1:alive", "n2:alive", "n3:alive", "n4:left"], 5000)
    for (const node of rest) {
      assert.include(tags(node), "Left n4")
      assert.notInclude(tags(node), "Failed n4")
    }
  })

  it("declares no failures at 20% packet loss", () => {
    const cluster = new Cluster({ seed: 5, conditions: { loss: 0.2, latency: [1, 10] } })
    const nodes = joined(cluster, 8)
    cluster.world.runFor(120_000)
    for (const node of nodes) assert.isEmpty(tags(node).filter((tag) => tag.startsWith("Failed")))
  })

  it("heals after a partition", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 4)
    const [left, right] = [nodes.slice(0, 2), nodes.slice(2)]
    cluster.net.partition(left.map(({ ip }) => ip), right.map(({ ip }) => ip))
    cluster.agree(left, ["n1:alive", "n2:alive", "n3:dead", "n4:dead"], 30_000)
    cluster.agree(right, ["n1:dead", "n2:dead", "n3:alive", "n4:alive"], 30_000)
    cluster.world.runFor(60_000)
    cluster.net.heal()
    cluster.agree(nodes, ["n1:alive", "n2:alive", "n3:alive", "n4:alive"], 60_000)
  })

  it("propagates metadata to all members", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 3)
    const [a, b] = nodes
    cluster.run(last(nodes).service.setMetadata(new TextEncoder().encode("release 2")))
    const metaOf = (node: Node) =>
      new TextDecoder().decode(cluster.members(node).find((member) => member.id === "n3")?.meta ?? new Uint8Array())
    cluster.until(() => metaOf(a) === "release 2" && metaOf(b) === "release 2", 5000, "metadata known")
    assert.include(tags(a), "Updated n3")
  })

  it("emits a local metadata change exactly once", () => {
    const cluster = new Cluster()
    const node = cluster.start("a", "10.0.0.1")
    for (const text of ["busy", "busy", "idle"]) {
      cluster.run(node.service.setMetadata(new TextEncoder().encode(text)))
      cluster.world.runFor(100)
    }
    const updates = node.changes.flatMap((change) => change._tag === "Updated" ? [change.member] : [])
    assert.deepStrictEqual(updates.map(({ meta }) => new TextDecoder().decode(meta)), ["busy", "idle"])
  })

  it("keeps concurrent metadata updates", () => {
    const cluster = new Cluster()
    const node = cluster.start("a", "10.0.0.1", { metadata: Uint8Array.of(0) })
    const append = (byte: number) => node.service.updateMetadata((meta) => Uint8Array.of(...meta, byte))
    cluster.run(Effect.all([append(1), append(2), append(3)], { concurrency: "unbounded" }))
    cluster.world.runFor(100)
    assert.deepStrictEqual(cluster.run(node.service.self).meta, Uint8Array.of(0, 1, 2, 3))
    const grown = node.service.updateMetadata(() => new Uint8Array(513))
    assert.include(cluster.run(Effect.flip(grown)).message, "the limit is 512")
  })

  it("changes settings at runtime and rejects immutable ones by name", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 3)
    const [a] = nodes
    const settings = { probeInterval: "100 millis", probeTimeout: "50 millis", suspicionMultiplier: 2 } as const
    for (const node of nodes) cluster.run(node.service.configure(settings))
    cluster.world.runFor(1000)
    assert.deepInclude(cluster.run(a.service.params), { probeInterval: 100, suspicionAlpha: 2, gossipInterval: 200 })
    cluster.kill(last(nodes))
    cluster.until(() => tags(a).includes("Failed n3"), 1500, "a failure noticed in a second, not in six")
    const wrong = (settings: Config.Changeable) => cluster.run(Effect.flip(a.service.configure(settings))).message
    assert.include(wrong({ probeTimeout: "1 second" }), `"probeTimeout": must be above 0 and below probeInterval`)
    assert.include(wrong({ params: { maxMembers: 99 } }), `"maxMembers": cannot change while the member is running`)
    cluster.run(a.service.configure({ profile: "wan" }))
    cluster.world.runFor(10)
    assert.deepInclude(cluster.run(a.service.params), { probeInterval: 5000, streamTimeout: 10_000 })
  })

  it("exposes the messages that it sends and receives", () => {
    const cluster = new Cluster()
    const [a, b] = joined(cluster, 2)
    const seen = new Set<string>()
    const watching = cluster.world.fork(
      Stream.runForEach(a.service.traffic, ({ direction, messages, over, peer }) =>
        Effect.sync(() => {
          for (const { _tag } of messages) seen.add(`${direction} ${_tag} ${over} ${peer.host}`)
        }))
    )
    cluster.world.runFor(60_000)
    for (
      const line of [
        "sent Ping datagram",
        "received Ack datagram",
        "sent SyncBuckets stream",
        "received SyncDigest stream"
      ]
    ) {
      assert.include([...seen], `${line} ${b.ip}`)
    }
    cluster.run(a.service.leave, 10_000)
    assert.isDefined(watching.pollUnsafe(), "the stream ends with the membership")
  })

  it("keeps the highest value of an item everywhere", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 4)
    cluster.run(nodes[0].service.setItem("reign", Uint8Array.of(1, 9)))
    cluster.run(nodes[1].service.setItem("reign", Uint8Array.of(2)))
    cluster.run(last(nodes).service.setItem("reign", Uint8Array.of(1, 200)))
    const value = (node: Node) => Option.getOrUndefined(cluster.run(node.service.item("reign"), 1))
    cluster.until(() => nodes.every((node) => `${value(node)}` === "2"), 10_000, "the highest value everywhere")
    for (const node of nodes) {
      const change = node.changes.filter((change) => change._tag === "ItemChanged").at(-1)
      assert.deepStrictEqual(change, { _tag: "ItemChanged", key: "reign", value: Uint8Array.of(2) })
    }
    const late = cluster.start("late", "10.0.0.9", { join: seed })
    cluster.until(() => `${value(late)}` === "2", 5000, "a late member has the item")
  })

  it("counts and ignores junk datagrams", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 2)
    const stranger = cluster.net.transport("10.0.0.66")
    const shout = Effect.gen(function*() {
      const { sendAll } = yield* stranger.datagrams({ host: "10.0.0.66", port: 1 })
      const to = { host: "10.0.0.1", port: 7946 }
      const random = (length: number) => Uint8Array.from({ length }, () => cluster.world.random() * 256)
      for (let i = 0; i < 200; i++) yield* sendAll([{ payload: random(i * 7), to }])
    })
    cluster.run(Effect.scoped(shout))
    cluster.world.runFor(5000)
    const { rejected } = cluster.run(nodes[0].service.statistics)
    const refused = Object.values(rejected).reduce((sum, count) => sum + count, 0)
    assert.isAtLeast(refused, 200)
    cluster.agree(nodes, ["n1:alive", "n2:alive"], 1)
  })

  it("closes a stream with a broken frame, counts it and serves the next one", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 2)
    const stranger = cluster.net.transport("10.0.0.66")
    const greeting = Envelope.greeting(Envelope.label("shoal"))
    const speak = Effect.fnUntraced(function*(bytes: ReadonlyArray<number>) {
      const socket = yield* stranger.dial({ host: "10.0.0.1", port: 7946 })
      const pull = yield* Socket.readerBytes(socket)
      const writer = yield* socket.writer
      assert.deepStrictEqual(yield* pull, [greeting])
      yield* writer.write(Uint8Array.from(bytes))
      return yield* Effect.exit(pull)
    }, Effect.scoped)
    const broken = [...greeting, 255, 255, 255, 255, 1, 2, 3]
    assert.isTrue(Exit.isFailure(cluster.run(speak(broken), 5000)))
    assert.isTrue(Exit.isFailure(cluster.run(speak(broken.slice(1)), 5000)))
    const statistics = cluster.run(nodes[0].service.statistics)
    assert.strictEqual(statistics.streamsFailed, 2)
    assert.deepStrictEqual(statistics.rejected, { "frame-too-large": 1, "not-ours": 1 })
    const late = cluster.start("late", "10.0.0.9", { join: seed })
    cluster.agree([...nodes, late], ["late:alive", "n1:alive", "n2:alive"], 5000)
  })

  it("counts an unknown message type and keeps reading the stream", () => {
    const cluster = new Cluster()
    const [first] = joined(cluster, 2)
    const stranger = cluster.net.transport("10.0.0.66")
    const framing = StreamFrame.make(Codec.binary)
    const [[, newer]] = Newer.codecs
    const ping = { _tag: "Ping", seq: 5, target: id("n1"), from: id("n9"), bootId: 9, digest: 0 } as const
    const speak = Effect.gen(function*() {
      const socket = yield* stranger.dial({ host: "10.0.0.1", port: 7946 })
      const pull = yield* Socket.readerBytes(socket)
      const writer = yield* socket.writer
      yield* pull
      yield* writer.write(Envelope.greeting(Envelope.label("shoal")))
      yield* writer.write(Newer.frame(newer(Newer.message)))
      yield* writer.write(framing.encode([ping]))
      const answers: Array<Message> = []
      for (const chunk of yield* pull) framing.decoder().push(chunk, answers)
      return answers
    })
    const [ack] = cluster.run(Effect.scoped(speak), 5000)
    assert.deepInclude(ack, { _tag: "Ack", seq: 5 })
    const statistics = cluster.run(first.service.statistics)
    assert.deepStrictEqual(statistics.rejected, { "malformed-message": 1 })
  })

  it("rejects the newer of two members with the same name", () => {
    const cluster = new Cluster()
    const [a, b] = joined(cluster, 2)
    cluster.world.runFor(1000)
    const twin = cluster.start("n2", "10.0.0.9", { join: seed })
    cluster.until(() => twin.fiber.pollUnsafe() !== undefined, 5000, "the twin ends")
    const exit = twin.fiber.pollUnsafe()
    assert.isTrue(
      exit !== undefined && Exit.isFailure(exit) &&
        `${Cause.squash(exit.cause)}`.includes("is taken by a live member")
    )
    assert.isUndefined(b.fiber.pollUnsafe())
    const member = cluster.members(a).find((member) => member.id === "n2")
    assert.strictEqual(member?.address.host, "10.0.0.2")
  })

  it("tolerates and logs clock skew and clock jumps", () => {
    const cluster = new Cluster()
    const day = 86_400_000
    const seeds = { join: ["10.0.0.1:7946"] }
    const off = (days: number) => ({ rate: 1, offset: days * day })
    const jumping = off(0)
    const first = cluster.start("a", "10.0.0.1", {}, undefined, jumping)
    const behind = cluster.start("b", "10.0.0.2", seeds, undefined, off(-500))
    const ahead = cluster.start("c", "10.0.0.3", seeds, undefined, off(500))
    const nodes = [first, behind, ahead]
    cluster.agree(nodes, ["a:alive", "b:alive", "c:alive"], 15_000)
    for (const [node, clock] of [[behind, "2022-07-02"], [ahead, "2025-03-28"]] as const) {
      const lines = node.logs.filter((line) => line.startsWith("the system clock differs"))
      assert.lengthOf(lines, 1)
      assert.include(lines[0] ?? "", `"clock":"${clock}T`)
      assert.include(lines[0] ?? "", `"lastMemberStarted":"2023-11-14T`)
    }
    assert.isTrue(first.logs.some((line) => line.includes("start-in-the-future")))
    for (const days of [-3000, 3000, 0]) {
      jumping.offset = days * day
      cluster.world.runFor(60_000)
    }
    assert.isEmpty(nodes.flatMap(({ logs }) => logs.filter((line) => /suspected|failed/.test(line))))
    assert.lengthOf(first.logs.filter((line) => line.startsWith("the system clock jumped")), 3)
    cluster.agree(nodes, ["a:alive", "b:alive", "c:alive"], 0)
  })

  it("joins a seed that starts late, warning once a minute until then", () => {
    const cluster = new Cluster()
    const early = cluster.start("early", "10.0.0.2", { join: seed })
    cluster.world.runFor(150_000)
    const lines = early.logs.filter((line) => line.startsWith("cannot reach a seed"))
    assert.isAtLeast(lines.length, 2)
    assert.isAtMost(lines.length, 3)
    assert.include(lines[0], "10.0.0.1:7946")
    assert.isUndefined(early.fiber.pollUnsafe())
    const first = cluster.start("first", "10.0.0.1")
    cluster.agree([early, first], ["early:alive", "first:alive"], 45_000)
  })

  it("replaces a member when its process restarts", () => {
    const cluster = new Cluster()
    const nodes = joined(cluster, 3)
    cluster.kill(last(nodes))
    cluster.world.runFor(500)
    const again = cluster.start("n3", "10.0.0.3", { join: seed })
    cluster.agree([nodes[0], again], ["n1:alive", "n2:alive", "n3:alive"], 5000)
    assert.include(tags(nodes[0]), "Replaced n3")
  })

  it("is deterministic for a given seed", () => {
    const trace = (seed: number) => {
      const cluster = new Cluster({ seed, conditions: { loss: 0.1, latency: [1, 20] } })
      const nodes = joined(cluster, 4)
      cluster.kill(last(nodes))
      cluster.world.runFor(30_000)
      return JSON.stringify([
        cluster.net.counters,
        nodes.map((node) => [node.changes, node.logs]),
        cluster.world.events
      ])
    }
    const first = trace(7)
    assert.strictEqual(trace(7), first)
    assert.notStrictEqual(trace(8), first)
  })

  it("ends the change stream after leaving", () => {
    const cluster = new Cluster()
    const [, b] = joined(cluster, 2)
    cluster.run(b.service.leave, 10_000)
    cluster.run(b.service.leave, 1)
    const stopped = cluster.run(b.service.statistics).datagramsIn
    cluster.world.runFor(5000)
    assert.strictEqual(cluster.run(b.service.statistics).datagramsIn, stopped)
  })

  it("rejects join after leaving, and rejoins when rebuilt", () => {
    const cluster = new Cluster()
    const [a, b] = joined(cluster, 2)
    cluster.run(b.service.leave, 10_000)
    assert.deepInclude(cluster.run(Effect.flip(b.service.join(seed))), { _tag: "HasLeft", name: b.name })
    cluster.kill(b)
    const again = cluster.start(b.name, b.ip, { join: seed })
    cluster.agree([a, again], ["n1:alive", "n2:alive"], 1000)
  })

  it("stops and reports the defect when a loop crashes", () => {
    const cluster = new Cluster()
    const transport = cluster.net.transport("10.0.0.1")
    let lifetime = 3
    const fragile = Transport.Transport.of({
      ...transport,
      datagrams: (bind) =>
        Effect.map(transport.datagrams(bind), (datagrams) => ({
          ...datagrams,
          pull: Effect.tap(datagrams.pull, () => --lifetime === 0 ? Effect.die("the socket broke") : Effect.void)
        }))
    })
    const node = cluster.start("n1", "10.0.0.1", {}, Layer.succeed(Transport.Transport, fragile))
    const ended = cluster.world.fork(Stream.runDrain(node.service.changes))
    cluster.start("n2", "10.0.0.2", { join: seed })
    cluster.until(() => node.fiber.pollUnsafe() !== undefined, 10_000, "the program ends")
    for (const exit of [node.fiber.pollUnsafe(), ended.pollUnsafe()]) {
      assert.isTrue(exit !== undefined && Exit.isFailure(exit) && Cause.squash(exit.cause) === "the socket broke")
    }
    assert.isTrue(node.logs.some((line) => line.startsWith("membership failed")))
    const late = cluster.world.join(cluster.world.fork(Effect.exit(node.service.setMetadata(new Uint8Array(1)))), 1)
    assert.isTrue(late !== undefined && Exit.isSuccess(late) && Exit.isFailure(late.value))
  })

  it("resynchronizes a reader whose buffer overflowed", () => {
    const cluster = new Cluster()
    const first = cluster.start("n1", "10.0.0.1", { changesBuffer: 2 })
    const seen: Array<Change> = []
    cluster.world.fork(
      Stream.runForEach(
        first.service.changes,
        (change) => Effect.sync(() => seen.push(change)).pipe(Effect.andThen(Effect.sleep("2 seconds")))
      )
    )
    for (let i = 2; i <= 8; i++) cluster.start(`n${i}`, `10.0.0.${i}`, { join: seed })
    cluster.world.runFor(30_000)
    const final = seen.at(-1)
    assert.strictEqual(final?._tag === "Snapshot" ? final.members.length : 0, 8)
    assert.isAtLeast(cluster.run(first.service.statistics).resyncs, 1)
  })

  it("rejects oversized metadata and items", () => {
    const cluster = new Cluster()
    const { service } = cluster.start("n1", "10.0.0.1")
    const failure = <E>(effect: Effect.Effect<void, E>) => `${cluster.run(Effect.flip(effect), 1)}`
    assert.include(failure(service.setMetadata(new Uint8Array(513))), "the limit is 512")
    assert.include(failure(service.setItem("reign", new Uint8Array(97))), "the limit is 96")
    assert.include(failure(service.setItem("k".repeat(65), new Uint8Array(1))), "the limit is 64")
    assert.include(failure(service.join(["nowhere"])), `"nowhere"`)
    const many = Array.from({ length: 65 }, (_, i) => `10.0.1.${i}:7946`)
    assert.include(failure(service.join(many)), "at most 64 seeds")
  })

  it("contacts no seeds when a join is rejected", () => {
    const cluster = new Cluster()
    const nodes = [cluster.start("n1", "10.0.0.1"), cluster.start("n2", "10.0.0.2")] as const
    const many = [...seed, ...Array.from({ length: 64 }, (_, i) => `10.0.1.${i}:7946`)]
    assert.strictEqual(cluster.run(Effect.flip(nodes[1].service.join(many)))._tag, "TooManySeeds")
    cluster.world.runFor(60_000)
    assert.deepStrictEqual(nodes.map((node) => cluster.view(node)), [["n1:alive"], ["n2:alive"]])
    cluster.run(nodes[1].service.join(many.slice(0, 64)))
    cluster.agree(nodes, ["n1:alive", "n2:alive"], 5000)
  })

  it("uses the first 64 seeds and warns about the rest", () => {
    const cluster = new Cluster()
    const first = cluster.start("n1", "10.0.0.1")
    const join = [...seed, ...Array.from({ length: 69 }, (_, i) => `10.0.1.${i}:7946`)]
    const second = cluster.start("n2", "10.0.0.2", { join })
    cluster.agree([first, second], ["n1:alive", "n2:alive"], 5000)
    assert.lengthOf(second.logs.filter((line) => line.includes(`{"seeds":70,"limit":64}`)), 1)
  })

  it("exports its counters as metrics", () => {
    const cluster = new Cluster()
    const [first] = joined(cluster, 3)
    cluster.world.runFor(10_000)
    const context = Context.make(Metric.MetricRegistry, first.registry)
    const values = new Map(
      Metric.snapshotUnsafe(context).map(({ attributes, id, state }) => [
        [id, ...Object.values(attributes ?? {})].join(" "),
        "value" in state ? Number(state.value) : "count" in state ? Number(state.count) : 0
      ])
    )
    const { datagramsIn } = cluster.run(first.service.statistics)
    assert.strictEqual(values.get("shoal_members alive"), 3)
    assert.strictEqual(values.get("shoal_datagrams_total in"), datagramsIn)
    assert.isAbove(values.get("shoal_datagram_bytes_total out") ?? 0, 1000)
    assert.isAbove(values.get("shoal_probe_rtt_milliseconds") ?? 0, 5)
  })

  it("supports a custom codec and rejects members that use a different one", () => {
    const cluster = new Cluster()
    const json = (ip: string) => Layer.merge(cluster.net.layer(ip), Config.layerCodec(Codec.json))
    const a = cluster.start("a", "10.0.0.1", {}, json("10.0.0.1"))
    const b = cluster.start("b", "10.0.0.2", { join: seed }, json("10.0.0.2"))
    cluster.agree([a, b], ["a:alive", "b:alive"], 5000)
    const c = cluster.start("c", "10.0.0.3", { join: seed })
    cluster.world.runFor(10_000)
    assert.deepStrictEqual(cluster.view(c), ["c:alive"])
    assert.isAtLeast(cluster.run(a.service.statistics).rejected["malformed-message"] ?? 0, 1)
  })

  it("is ready immediately when it is its own only seed", () => {
    const cluster = new Cluster()
    const first = cluster.start("n1", "10.0.0.1", { join: seed })
    cluster.run(first.service.ready, 1)
    const second = cluster.start("n2", "10.0.0.2", { join: [...seed, "10.0.0.2:7946"] })
    cluster.agree([first, second], ["n1:alive", "n2:alive"], 5000)
    assert.isEmpty(second.logs.filter((line) => line.startsWith("cannot reach a seed")))
  })

  it("becomes ready alone, then finds peers behind a name that first resolved to itself", () => {
    const cluster = new Cluster()
    const behind = ["10.0.0.1", "10.0.0.2"]
    /** Simulates a resolver that returns the host's own address for the first three lookups. */
    const resolving = (ip: string) => {
      const transport = cluster.net.transport(ip)
      let asked = 0
      const dial: typeof transport.dial = (to, options) =>
        transport.dial(
          to.host === "members.example"
            ? { ...to, host: asked++ < 3 ? ip : behind.find((other) => other !== ip) ?? ip }
            : to,
          options
        )
      return Layer.succeed(Transport.Transport, Transport.Transport.of({ ...transport, dial }))
    }
    const join = ["members.example:7946"]
    const nodes = behind.map((ip, i) => cluster.start(`n${i + 1}`, ip, { join }, resolving(ip)))
    for (const node of nodes) cluster.run(node.service.ready, 100)
    cluster.agree(nodes, ["n1:alive", "n2:alive"], 5000)
  })

  it.each(["function", "proxy", "copy"] as const)("passes a seed's name to a %s that wraps `dial`", (kind) => {
    const cluster = new Cluster()
    cluster.net.names.set("members.example", ["10.0.0.77"])
    const transport = cluster.net.transport("10.0.0.2")
    const dial: typeof transport.dial = (to, options) =>
      transport.dial(to.host === "members.example" ? { ...to, host: "10.0.0.1" } : to, options)
    const wrappers = {
      function: () => dial,
      proxy: () => new Proxy(transport.dial, { apply: (_, self, values) => Reflect.apply(dial, self, values) }),
      copy: () => Object.assign(dial, transport.dial)
    }
    const tunnel = Layer.succeed(Transport.Transport, { ...transport, dial: wrappers[kind]() })

    const first = cluster.start("n1", "10.0.0.1")
    const second = cluster.start("n2", "10.0.0.2", { join: ["members.example:7946"] }, tunnel)
    cluster.agree([first, second], ["n1:alive", "n2:alive"], 5000)
  })

  it("joins new seeds on request", () => {
    const cluster = new Cluster()
    const lonely = cluster.start("lonely", "10.0.0.9", { join: ["10.0.0.77:7946"] })
    const other = cluster.start("other", "10.0.0.1")
    cluster.world.runFor(3000)
    cluster.run(lonely.service.join(seed))
    cluster.agree([lonely, other], ["lonely:alive", "other:alive"], 5000)
    cluster.run(lonely.service.ready, 1)
  })
})
