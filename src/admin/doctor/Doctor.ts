/** Collects measurements for `shoal doctor`. `Findings` evaluates them. Probes run concurrently and time out within
 * seconds. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Catalog } from "../../catalog/Catalog.ts"
import type { Certificates } from "../../certificates/Certificates.ts"
import { ClusterManager } from "../../cluster/ClusterManager.ts"
import type { Keys } from "../../cluster/keys/Keys.ts"
import * as PeerClient from "../../cluster/PeerClient.ts"
import * as Problems from "../../cluster/Problems.ts"
import * as ClusterView from "../../cluster/state/ClusterView.ts"
import type { JobStore } from "../../jobs/store/JobStore.ts"
import * as Broadcast from "../../membership/Broadcast.ts"
import * as Discovery from "../../membership/Discovery.ts"
import type { Membership } from "../../membership/Membership.ts"
import { formatAddress } from "../../membership/Transport.ts"
import type { Secrets } from "../../secrets/Secrets.ts"
import { type Address, isActive } from "../../swim/Member.ts"
import type { Tokens } from "../../tokens/Tokens.ts"
import type * as Schemas from "../Schemas.ts"
import * as CertificateCheck from "./CertificateCheck.ts"
import { ClockRpc } from "./ClockRpc.ts"
import * as ConflictCheck from "./ConflictCheck.ts"
import * as DomainCheck from "./DomainCheck.ts"
import type * as Facts from "./Facts.ts"
import * as Findings from "./Findings.ts"
import * as IsolationCheck from "./IsolationCheck.ts"
import * as JobCheck from "./JobCheck.ts"
import * as PeerProbe from "./PeerProbe.ts"
import { Exposure } from "./ProbeRpc.ts"
import * as ProblemCheck from "./ProblemCheck.ts"
import * as SecretCheck from "./SecretCheck.ts"
import * as TokenCheck from "./TokenCheck.ts"

export interface Probes {
  readonly machine: Effect.Effect<Facts.Machine>
  /** Checks whether the address accepts TCP connections. */
  readonly accepts: (address: Address) => Effect.Effect<boolean>
}

export interface Options {
  readonly membership: Membership["Service"]
  readonly keys: Keys["Service"]
  readonly probes: Probes
  readonly certificates?: Certificates
  readonly tokens?: Tokens["Service"]
  readonly secrets?: Secrets["Service"]
  readonly jobs?: JobStore["Service"]
  readonly requiresToken?: boolean | undefined
}

const probeTimeout = "2 seconds"
const concurrency = 16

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

export const make = Effect.fnUntraced(
  function*({ certificates, jobs, keys, membership, probes, secrets, requiresToken, tokens }: Options) {
    const cluster = yield* ClusterManager
    const conflicts = Effect.flatMap((yield* Catalog).list, ConflictCheck.examine)
    const domains = Effect.provideService(DomainCheck.examine, Catalog, yield* Catalog)
    const { call } = yield* PeerClient.make(ClockRpc)
    const measure = yield* PeerProbe.make
    const { inspect } = yield* Catalog

    const maxProbeBytes = Effect.gen(function*() {
      const { datagramBudget } = yield* membership.params
      return datagramBudget - overheadBytes
    })

    const sendProbe = (member: ClusterView.MemberView, size: number): Effect.Effect<boolean> =>
      membership.send(member.id, probe, "x".repeat(size)).pipe(
        Effect.as(true),
        Effect.catchTag("MessageTooLarge", () => size > 64 ? sendProbe(member, size - 16) : Effect.succeed(false)),
        Effect.orElseSucceed(() => false)
      )

    const probeDatagram = (member: ClusterView.MemberView, size: number): Effect.Effect<boolean> =>
      Effect.map(Effect.timeoutOption(sendProbe(member, size), probeTimeout), Option.getOrElse(() => false))

    const probeControl = (member: ClusterView.MemberView): Effect.Effect<Pick<Facts.Peer, "silent" | "clock">> =>
      Effect.match(call({ member, within: probeTimeout }, (client) => readClock(() => client.ClockRead())), {
        onSuccess: (clock) => ({ clock, silent: undefined }),
        // An older node rejects this RPC as unknown, which still shows that the node is reachable.
        onFailure: (error) => ({
          clock: undefined,
          silent: error.reason === "Unsupported" ? undefined : PeerClient.summarize(error)
        })
      })

    const findClosedPorts = Effect.fnUntraced(function*(member: ClusterView.MemberView) {
      const data = Discovery.parseAddress(member.meta?.data ?? "")
      const listeners = [
        ["gossip", member.address] as const,
        ...Result.isSuccess(data) ? [["data", data.success] as const] : []
      ]
      const tried = yield* Effect.forEach(
        listeners,
        ([name, address]) =>
          Effect.map(probes.accepts(address), (isOpen) => isOpen ? [] : [`${name} ${formatAddress(address)}`]),
        {
          concurrency: 2
        }
      )
      return tried.flat()
    })

    const examine = Effect.fnUntraced(function*(member: ClusterView.MemberView, long: number) {
      const [answer, isShort, isLong, closed, measured] = yield* Effect.all(
        [
          probeControl(member),
          probeDatagram(member, 1),
          probeDatagram(member, long),
          findClosedPorts(member),
          measure(member)
        ],
        { concurrency: "unbounded" }
      )
      const peer: Facts.Peer = {
        id: member.id,
        ...answer,
        ...measured,
        datagrams: { short: isShort, long: isLong },
        closed
      }
      return peer
    })

    const checkup = Effect.gen(function*(): Effect.fn.Return<Schemas.Checkup> {
      const view = yield* cluster.view
      const long = yield* maxProbeBytes
      const others = view.members.filter(({ id, meta, status }) =>
        id !== view.self && meta !== undefined && isActive(status)
      )
      const [peers, replication, machine, held, joined] = yield* Effect.all([
        Effect.forEach(others, (member) => examine(member, long), { concurrency: concurrency }),
        inspect,
        probes.machine,
        Effect.option(keys.list),
        Effect.timeoutOption(membership.ready, probeTimeout)
      ], { concurrency: "unbounded" })
      const findings = Findings.of({
        self: view.self,
        master: ClusterView.master(view)?.id,
        hasJoined: Option.isSome(joined),
        members: view.members.filter(({ meta }) => meta !== undefined).map(({ id, meta, status }) => ({
          id,
          status,
          release: meta?.release
        })),
        peers,
        long,
        machine,
        requiresToken,
        replication,
        keys: Option.getOrUndefined(held)
      })
      // A silent peer already fails the connection check.
      const nodes = [
        { id: view.self, problems: yield* Problems.list, exposure: yield* Exposure },
        ...peers.filter(({ silent }) => silent === undefined)
      ]
      const listed = tokens ? yield* tokens.list : []
      return {
        node: view.self,
        findings: ProblemCheck.merge([
          ...findings,
          yield* conflicts,
          ...CertificateCheck.examine(certificates ? yield* certificates.list : []),
          ...SecretCheck.examine(secrets ? yield* secrets.list : []),
          ...TokenCheck.examine(listed, yield* Clock.currentTimeMillis),
          ...IsolationCheck.examine(nodes, listed),
          ...jobs ? yield* JobCheck.examine(jobs) : [],
          ...yield* domains
        ], nodes)
      }
    })
    return { checkup }
  }
)
