/** The conditions of a real network, each with the checks that library members must pass under it. The member `x` is the
 * one whose behavior decides the outcome, so a mixed cluster runs it on the current release. */
import { Effect, Option, Schema, Stream } from "effect"
import { TestClock } from "effect/testing"
import { Broadcast, Member, Membership } from "../../../src/index.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Interruptions from "./Interruptions.ts"
import * as Releases from "./Releases.ts"
import type { Check, Condition } from "./Trial.ts"
import * as Trial from "./Trial.ts"

const membership = Membership.Membership
const write = Trial.Prices.use(({ set }) => set("k", 1))
const read = Trial.Prices.use(({ get }) => get("k"))

/** The seed's name lists a running member and the newcomer, and for some seeds a machine that is gone. */
const sharedName: Condition = Effect.fnUntraced(function*(run, check) {
  const { cluster, start } = yield* Trial.make(run)
  const first = yield* start("a")
  yield* first.run(membership.use(({ ready }) => ready))
  yield* TestClock.adjust("10 seconds")
  yield* first.run(write)
  if (run.seed % 2 === 0) cluster.net.names.set(Trial.seedName, [first.ip, "10.9.9.9"])

  const newcomer = yield* start("x")
  const known = yield* newcomer.run(membership.use(({ members, ready }) => Effect.andThen(ready, members)))
  check("joins", known.length === 2, "the newcomer was ready alone")
  check("joins", Option.isSome(yield* newcomer.run(read)), "the newcomer reported a key as absent")
})

const listedAddresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]

const isReadyWithin = (seconds: number) =>
  membership.use(({ ready }) => Effect.map(Effect.timeoutOption(ready, seconds * 1000), Option.isSome))

/** The seed's name lists three machines, whose members start one at a time, each once the last is ready. Until then, a
 * machine refuses connections. */
const firstMember: Condition = Effect.fnUntraced(function*(run, check) {
  const { cluster, start } = yield* Trial.make(run, { isUnlisted: true })
  cluster.net.names.set(Trial.seedName, listedAddresses)
  for (const ip of listedAddresses) cluster.net.transport(ip)

  for (const [index, name] of ["x", "z", "v"].entries()) {
    const member = yield* start(name)
    check("joins", yield* member.run(isReadyWithin(5)), `${name} was not ready within 5 s`)
    const known = yield* member.run(membership.use(({ members }) => members))
    check("joins", known.length === index + 1, `${name} was ready with ${known.length} members`)
    yield* TestClock.adjust(100 * (run.seed % 50))
  }
})

/** The other machines behind the seed's name are silent, which a member cannot tell from an outage. */
const silentPeers: Condition = Effect.fnUntraced(function*(run, check) {
  const { cluster, start } = yield* Trial.make(run, { isUnlisted: true })
  cluster.net.names.set(Trial.seedName, listedAddresses)

  const first = yield* start("x")
  yield* TestClock.adjust("5 minutes")
  check("waits", !(yield* first.run(isReadyWithin(1))), "x was ready although its peers might be running")
  yield* start("z")
  check("joins", yield* first.run(isReadyWithin(5)), "x was not ready within 5 s of z's start")
})

/** Two newcomers start together, and may meet each other before the running member. For some seeds, the name also lists
 * machines that are gone, each of which takes a timeout. */
const scaleUp: Condition = (run, check) => joinTogether(run, check, { gone: run.seed % 2 === 0 ? 5 : 0 })

/** The same over slow links. For every other seed, the older newcomer's first name server is down as well. */
const slowScaleUp: Condition = (run, check) =>
  joinTogether(run, check, { gone: 5, latency: 60, lookupDelay: run.seed % 2 === 0 ? 5000 : 0 })

const joinTogether = Effect.fnUntraced(function*(
  run: Trial.Run,
  check: Check,
  options: { readonly gone: number; readonly latency?: number; readonly lookupDelay?: number }
) {
  const { latency, lookupDelay } = options
  const { cluster, start } = yield* Trial.make(run, { isUnlisted: true })
  if (latency !== undefined) cluster.net.conditions.latency = [latency / 2, latency]
  const first = yield* start("a")
  cluster.net.names.set(Trial.seedName, [first.ip])
  yield* TestClock.adjust("10 seconds")
  yield* first.run(write)

  // The name does not resolve until both newcomers are listening.
  cluster.net.names.delete(Trial.seedName)
  const older = yield* start("x")
  const younger = yield* start("z")
  if (lookupDelay !== undefined) cluster.net.lookupDelays.set(older.ip, lookupDelay)
  const gone = Array.from({ length: options.gone }, (_, index) => `10.9.9.${index + 1}`)
  cluster.net.names.set(Trial.seedName, [older.ip, younger.ip, ...gone, first.ip])

  for (const newcomer of [older, younger]) {
    yield* newcomer.run(membership.use(({ ready }) => ready))
    const value = yield* newcomer.run(Effect.retry(read, { times: 5 }))
    check("joins", Option.isSome(value), `${newcomer.name} reported a key as absent`)
  }
})

/** One of five members loses its link again and again for a minute. */
const flap = Effect.fnUntraced(function*(run: Trial.Run, check: Check, believers: string) {
  const random = Prng.make(run.seed)
  const { down, up } = run.seed % 2 === 0 ? { down: 400, up: 100 } : { down: 6000, up: 300 }
  const jitter = Prng.below(random, 2) / 2
  const { cluster, start, startAll } = yield* Trial.make(run, {
    isBare: run.seed % 3 === 0,
    believers,
    membership: run.seed % 3 === 1 ? { minorityTimeout: "10 seconds" } : {}
  })
  const healthy = yield* startAll("abcd")
  const flapper = yield* start("x")
  yield* TestClock.adjust(5000 + Prng.below(random, 1000))

  for (const { fork, name } of healthy) {
    yield* fork(membership.use(({ changes }) =>
      Stream.runForEach(changes, (change) =>
        Effect.sync(() => {
          if (change._tag !== "Failed") return
          check("accurate", change.member.id === flapper.name, `${name} reported ${change.member.id} as failed`)
        }))
    ))
  }
  for (let elapsed = 0; elapsed < 60_000; elapsed += down + up) {
    yield* cluster.partition(healthy, [flapper])
    yield* TestClock.adjust(Math.round(Prng.jitter(random, down, jitter)))
    yield* cluster.heal
    yield* TestClock.adjust(Math.round(Prng.jitter(random, up, jitter)))
  }
  yield* TestClock.adjust("10 seconds")
})

const flapping: Condition = (run, check) => flap(run, check, "")

/** The same among members that believe every verdict, and so depend on the flapping member to withhold its own. */
const flappingAmongBelievers: Condition = (run, check) => flap(run, check, "abcd")

/** The master and its replicas fail together. The seed picks one of the three documented ways to end the wait. */
const lostHolders: Condition = Effect.fnUntraced(function*(run, check) {
  const remedy = (["option", "forget", "restart"] as const)[run.seed % 3]
  // Values that are no duration must not end the wait.
  const noLimit = [undefined, NaN, -1, undefined][run.seed % 4]
  const { cluster, logged, losses, startAll } = yield* Trial.make(run, {
    membership: { minorityTimeout: "10 seconds" },
    startEmptyAfter: remedy === "option" ? 70_000 : noLimit
  })
  const holders = yield* startAll("abcd")
  const survivors = yield* startAll("xyz")
  yield* Effect.forEach(survivors, (member) => member.run(write))
  yield* TestClock.adjust("2 seconds")

  yield* Effect.forEach(holders, ({ kill, vanish }) => run.seed % 2 === 0 ? kill : vanish)
  cluster.net.names.set(Trial.seedName, survivors.map(({ ip }) => ip))
  const waiting = [...survivors, ...yield* startAll("efgh")]
  yield* Effect.forEach(waiting, ({ fork }) => fork(Trial.Prices.use(({ ready }) => ready)))
  yield* TestClock.adjust("60 seconds")
  check("waits", !losses.includes("reset"), "the map started empty too early")
  for (const member of waiting.filter(({ name }) => run.releaseOf(name) === run.releaseOf("x"))) {
    const advice = logged(member, "Membership.forget", "startEmptyAfter")
    check("explains", advice.length > 0, `the log of ${member.name} names no remedy`)
  }

  if (remedy === "forget") {
    const forgetAll = membership.use(({ forget }) => Effect.forEach(holders, ({ name }) => forget(Member.id(name))))
    yield* Effect.forEach(waiting.slice(-1), (member) => member.run(forgetAll))
  } else if (remedy === "restart") {
    yield* Effect.forEach(waiting, ({ stop }) => stop)
    yield* startAll(waiting.map(({ name }) => name))
  }
  yield* TestClock.adjust(remedy === "option" ? "45 seconds" : "5 seconds")
  for (const member of waiting) {
    check("resets", yield* member.run(Effect.isSuccess(write)), `${member.name} cannot write after the ${remedy}`)
  }
  check("resets", remedy === "restart" || losses.includes("reset"), `no reset was reported after the ${remedy}`)
})

/** Firewalls allow only the gossip port. */
const firewall: Condition = Effect.fnUntraced(function*(run, check) {
  const { cluster, logged, start } = yield* Trial.make(run)
  const isRejected = run.seed % 2 === 0
  cluster.net.closedPorts.set(Trial.rpcPort, isRejected ? "reject" : "drop")
  const master = yield* start("a")
  yield* TestClock.adjust("10 seconds")
  const member = yield* start("x")
  yield* TestClock.adjust("20 seconds")

  const facts = [`${master.ip}:${Trial.rpcPort}`, isRejected ? "refused" : "timed out", "SHOAL_RPC"]
  check("explains", logged(member, ...facts).length > 0, `no log line has ${facts.join(", ")}`)
  for (const error of [yield* member.run(Effect.result(read)), yield* member.run(Effect.result(write))]) {
    const message = error._tag === "Failure" ? error.failure.message : "success"
    check("explains", facts.every((fact) => message.includes(fact)), `a call ended with: ${message}`)
  }
})

const Note = Broadcast.define({ name: "note", schema: Schema.String })

/** A member sends a burst of broadcasts, and for some seeds leaves at once. Every fourth path only loses packets at random,
 * which must cause no warning. */
const smallMtu: Condition = Effect.fnUntraced(function*(run, check) {
  const { cluster, logged, start, startAll } = yield* Trial.make(run, { isBare: true })
  const peers = yield* startAll("abcd")
  const sender = yield* start("x")
  yield* TestClock.adjust("5 seconds")
  const isNarrow = run.seed % 4 > 0
  Object.assign(cluster.net.conditions, isNarrow ? { mtu: 1252 } : { loss: 0.1 })

  const notes = Array.from({ length: 100 }, (_, index) => String(index).padStart(47, "0"))
  let received = 0
  for (const { fork } of peers) {
    yield* fork(
      membership.use(({ messages }) => Stream.runForEach(messages(Note), () => Effect.sync(() => received++)))
    )
  }
  yield* TestClock.adjust("1 second")
  yield* sender.run(membership.use(({ broadcast }) => Effect.forEach(notes, (note) => broadcast(Note, note))))
  if (run.seed % 4 === 3) yield* sender.stop
  yield* TestClock.adjust("5 seconds")

  check("delivers", received === notes.length * peers.length, `only ${received} broadcasts arrived in 5 s`)
  const warnings = [sender, ...peers].map((member) => logged(member, "datagramBudget").length)
  check("explains", Math.max(...warnings) === Number(isNarrow), `the members warned ${warnings.join(", ")} times`)
})

const conditions = {
  "shared-name": sharedName,
  "first-member": firstMember,
  "silent-peers": silentPeers,
  "scale-up": scaleUp,
  "slow-scale-up": slowScaleUp,
  flapping,
  "flapping-among-believers": flappingAmongBelievers,
  "zone-outage": Interruptions.zoneOutage,
  "rival-master": Interruptions.rivalMaster,
  "paused-caller": Interruptions.pausedCaller,
  "slow-clock": Interruptions.slowClock,
  "lost-holders": lostHolders,
  firewall,
  "small-mtu": smallMtu
}

export type Name = keyof typeof conditions

export const names = Object.keys(conditions) as ReadonlyArray<Name>

/** Returns the violations, each of which names its property in brackets. */
export const run = (
  name: Name,
  options: Pick<Trial.Run, "seed"> & Partial<Trial.Run>
): Promise<ReadonlyArray<string>> => {
  const violations: Array<string> = []
  const report = (violation: string) => void violations.push(`${name}, seed ${options.seed}: ${violation}`)
  const check: Check = (property, holds, violation) => holds ? undefined : report(`[${property}] ${violation}`)
  return conditions[name]({ releaseOf: () => Releases.current, ...options }, check).pipe(
    Effect.catch(({ message }) => Effect.sync(() => report(`[completes] ${message}`))),
    Effect.map(() => [...violations]),
    Effect.scoped,
    Effect.provide(TestClock.layer()),
    Effect.runPromise
  )
}
