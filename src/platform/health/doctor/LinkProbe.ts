/** Tests this node's links to other nodes. Probes run concurrently and time out within seconds. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as PeerClient from "../../../library/cluster/PeerClient.ts"
import type { MemberView } from "../../../library/cluster/state/ClusterView.ts"
import * as Broadcast from "../../../library/membership/Broadcast.ts"
import * as Discovery from "../../../library/membership/Discovery.ts"
import type { Membership } from "../../../library/membership/Membership.ts"
import { formatAddress } from "../../../library/membership/Transport.ts"
import type { Address } from "../../../library/swim/Member.ts"
import { ClockRpc } from "./ClockRpc.ts"
import type * as Facts from "./Facts.ts"
import { echoBytes, ProbeRpc, type Visit } from "./ProbeRpc.ts"

export interface Probes {
  readonly machine: Effect.Effect<Facts.Machine>
  /** Adds the machine's public addresses to those at which the cluster knows it. */
  readonly addresses?: (known: ReadonlyArray<string>) => ReadonlyArray<string>
  /** Checks whether the address accepts TCP connections. */
  readonly accepts: (address: Address) => Effect.Effect<boolean>
  /** Requests domains from public listeners. Returns why each request failed, or null. */
  readonly visit: (visits: ReadonlyArray<Visit>) => Effect.Effect<ReadonlyArray<string | null>>
}

/** The checks that use real I/O, which a simulation replaces. */
export class Probing extends Context.Service<Probing, Probes>()("shoal/node/Probing") {}

const group = ClockRpc.merge(ProbeRpc)
const probeTimeout = "2 seconds"
export const concurrency = 16

/** The message that tests UDP delivery. The receiving node acknowledges it automatically, so no subscriber is
 * needed. */
const probe = Broadcast.define({ name: "shoal/probe", schema: Schema.String })

/** Bytes reserved in a probe datagram for everything other than the payload. */
const overheadBytes = 256

const readClock = Effect.fnUntraced(function*<E>(read: () => Effect.Effect<number, E>) {
  yield* read() // Connect first, so that connection setup is not measured.
  const before = yield* Clock.currentTimeMillis
  const theirs = yield* read()
  const after = yield* Clock.currentTimeMillis
  return { ahead: theirs - (before + after) / 2, within: (after - before) / 2 }
})

const promptRoundTripMs = 500

const isPrompt = ({ clock, silent }: Pick<Facts.Peer, "clock" | "silent">): boolean =>
  silent === undefined && 2 * (clock?.within ?? 0) < promptRoundTripMs

export const make = Effect.fnUntraced(function*(membership: Membership["Service"], probes: Probes) {
  const { call } = yield* PeerClient.make(group)

  const sendProbe = (member: MemberView, size: number): Effect.Effect<boolean> =>
    membership.send(member.id, probe, "x".repeat(size)).pipe(
      Effect.as(true),
      Effect.catchTag("MessageTooLarge", () => size > 64 ? sendProbe(member, size - 16) : Effect.succeed(false)),
      Effect.orElseSucceed(() => false)
    )

  const probeDatagram = (member: MemberView, size: number): Effect.Effect<boolean> =>
    Effect.map(Effect.timeoutOption(sendProbe(member, size), probeTimeout), Option.getOrElse(() => false))

  const probeControl = (member: MemberView): Effect.Effect<Pick<Facts.Peer, "silent" | "clock">> =>
    Effect.match(call({ member, within: probeTimeout }, (client) => readClock(() => client.ClockRead())), {
      onSuccess: (clock) => ({ clock, silent: undefined }),
      onFailure: (error) => ({ clock: undefined, silent: PeerClient.summarize(error) })
    })

  /** Uses a new connection, because dropped packets stall theirs, which would delay heartbeats and later checkups. A TLS
   * handshake fills a packet too, so it may be the first to stall. */
  const isEchoLost = (member: MemberView): Effect.Effect<boolean> =>
    call({ member, unshared: true }, (client) => client.ProbeEcho({ padding: "x".repeat(echoBytes) })).pipe(
      Effect.retry({ while: ({ isDialTimeout }) => isDialTimeout === true }),
      Effect.result,
      Effect.timeoutOption("3 seconds"),
      Effect.map(Option.isNone)
    )

  /** Includes the control port, because a new firewall rule does not affect the connection that is already open. */
  const findClosedPorts = (member: MemberView) =>
    Effect.forEach(
      Object.entries({ gossip: formatAddress(member.address), rpc: member.meta?.rpc, data: member.meta?.data }),
      ([name, text = ""]) =>
        Result.match(Discovery.parseAddress(text), {
          onFailure: () => Effect.succeed([]),
          onSuccess: (address) => Effect.map(probes.accepts(address), (accepts) => accepts ? [] : [`${name} ${text}`])
        }),
      { concurrency: 3 }
    ).pipe(Effect.map((closed) => closed.flat()))

  const probeOnce = (member: MemberView, size: number) =>
    Effect.all(
      {
        control: probeControl(member),
        closed: findClosedPorts(member),
        short: probeDatagram(member, 1),
        long: probeDatagram(member, size),
        isLost: isEchoLost(member)
      },
      { concurrency: "unbounded" }
    )

  /** A busy node misses deadlines too. A lost full-size probe is therefore evidence of a wrong MTU only if it is lost
   * again, while small ones are answered promptly. */
  const examine = Effect.fnUntraced(function*(member: MemberView, size: number): Effect.fn.Return<Facts.Peer> {
    const { closed, control, isLost, long, short } = yield* probeOnce(member, size)
    const suspectsTcp = isLost && control.silent === undefined && closed.length === 0
    const suspectsUdp = short && !long
    const second = suspectsTcp || suspectsUdp ? yield* probeOnce(member, size) : undefined
    const isConclusive = second !== undefined && isPrompt(second.control)
    return {
      id: member.id,
      ...control,
      closed,
      dropsFullPackets: suspectsTcp && isConclusive && second.isLost && second.closed.length === 0,
      datagrams: { short, long: suspectsUdp ? !(isConclusive && second.short && !second.long) : long }
    }
  })

  return Effect.fnUntraced(function*(members: ReadonlyArray<MemberView>) {
    const long = (yield* membership.params).datagramBudget - overheadBytes
    const [peers, machine] = yield* Effect.all([
      Effect.forEach(members, (member) => examine(member, long), { concurrency }),
      probes.machine
    ], { concurrency: 2 })
    return { peers, long, machine }
  })
})
