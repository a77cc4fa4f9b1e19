/** Collects measurements from every node for `shoal doctor`. `Findings` and the other checks evaluate them. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import type { Keys } from "../../../library/cluster/keys/Keys.ts"
import * as Problems from "../../../library/cluster/Problems.ts"
import * as ClusterView from "../../../library/cluster/state/ClusterView.ts"
import type { Membership } from "../../../library/membership/Membership.ts"
import { formatAddress } from "../../../library/membership/Transport.ts"
import { isActive } from "../../../library/swim/Member.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import type { Certificates } from "../../certificates/Certificates.ts"
import type { JobStore } from "../../jobs/store/JobStore.ts"
import type { Secrets } from "../../secrets/Secrets.ts"
import type { Tokens } from "../../tokens/Tokens.ts"
import type { Upgrades } from "../../upgrade/Upgrades.ts"
import * as OffsiteRoutes from "../backup/OffsiteRoutes.ts"
import * as Machines from "../Machines.ts"
import type * as Schemas from "../Schemas.ts"
import * as CertificateCheck from "./CertificateCheck.ts"
import * as ConflictCheck from "./ConflictCheck.ts"
import * as DomainCheck from "./DomainCheck.ts"
import type * as Facts from "./Facts.ts"
import * as Findings from "./Findings.ts"
import * as IsolationCheck from "./IsolationCheck.ts"
import * as JobCheck from "./JobCheck.ts"
import * as LinkProbe from "./LinkProbe.ts"
import * as MachineCheck from "./MachineCheck.ts"
import * as PeerProbe from "./PeerProbe.ts"
import { Exposure, maxTargets, Settings } from "./ProbeRpc.ts"
import * as ProblemCheck from "./ProblemCheck.ts"
import * as SecretCheck from "./SecretCheck.ts"
import * as TokenCheck from "./TokenCheck.ts"
import * as UpgradeCheck from "./UpgradeCheck.ts"
import * as VolumeCheck from "./VolumeCheck.ts"

export type { Probes } from "./LinkProbe.ts"

export interface Options {
  readonly membership: Membership["Service"]
  readonly keys: Keys["Service"]
  readonly probes: LinkProbe.Probes
  readonly certificates?: Certificates
  readonly tokens?: Tokens["Service"]
  readonly secrets?: Secrets["Service"]
  readonly jobs?: JobStore["Service"]
  readonly upgrades?: Upgrades["Service"] | undefined
  readonly requiresToken?: boolean | undefined
}

export const make = Effect.fnUntraced(
  function*({ certificates, jobs, keys, membership, probes, secrets, requiresToken, tokens, upgrades }: Options) {
    const cluster = yield* ClusterManager
    const catalog = yield* Catalog
    const context = yield* Effect.context<Catalog | ClusterManager>()
    const measure = yield* LinkProbe.make(membership, probes)
    const ask = yield* PeerProbe.make

    const checkup = Effect.gen(function*() {
      const view = yield* cluster.view
      const { self } = view
      const active = view.members.filter(({ meta, status }) => meta !== undefined && isActive(status))
      const others = active.filter(({ id }) => id !== self)
      // The number of links grows quadratically, so a large cluster tests only those of this node.
      const targets = active.length > maxTargets ? [self] : active.map(({ id }) => id)
      const [measured, reports, replication, held, joined] = yield* Effect.all([
        measure(others),
        Effect.forEach(others, (member) => ask(member, targets), { concurrency: LinkProbe.concurrency }),
        catalog.inspect,
        Effect.option(keys.list),
        Effect.timeoutOption(membership.ready, "2 seconds")
      ], { concurrency: "unbounded" })
      const added = (yield* Machines.list).filter(({ removed }) => removed !== true)
      const machines = added.map(({ name }) => name)
      const members = view.members.filter(({ meta }) => meta !== undefined)
        .map(({ id, meta, status }) => ({ id, status, release: meta?.release }))
      const findings = Findings.of({
        ...measured,
        self,
        master: ClusterView.master(view)?.id,
        hasJoined: Option.isSome(joined),
        members,
        machines,
        reports,
        requiresToken,
        replication,
        keys: Option.getOrUndefined(held)
      })
      // A silent peer already fails the connection check.
      const nodes: ReadonlyArray<Facts.Report> = [
        { id: self, problems: yield* Problems.list, exposure: yield* Exposure, settings: yield* Settings },
        ...reports.filter((_, at) => measured.peers[at]?.silent === undefined)
      ]
      const hosts = CertificateCheck.isAcmeOff(nodes) ? certificates?.listWithoutOrders : certificates?.list
      const listed = tokens ? yield* tokens.list : []
      const now = yield* Clock.currentTimeMillis
      return {
        node: self,
        nodes: nodes.filter(({ settings }) => settings !== undefined).map(({ id }) => id).sort(),
        findings: ProblemCheck.merge([
          ...findings,
          ...MachineCheck.running(machines, members),
          ...MachineCheck.addresses(added, active.map(({ address, id }) => ({ id, address: formatAddress(address) }))),
          ...MachineCheck.settings(nodes, machines),
          ...upgrades ? UpgradeCheck.examine(yield* upgrades.status, now) : [],
          yield* Effect.flatMap(catalog.list, ConflictCheck.examine),
          ...CertificateCheck.examine(hosts ? yield* hosts : []),
          ...SecretCheck.examine(secrets ? yield* secrets.list : []),
          ...TokenCheck.examine(listed, now),
          ...IsolationCheck.examine(nodes, listed),
          ...jobs ? yield* JobCheck.examine(jobs) : [],
          ...yield* DomainCheck.examine,
          ...yield* VolumeCheck.examine,
          ...yield* OffsiteRoutes.examine
        ], nodes)
      } satisfies Schemas.Checkup
    })
    return { checkup: Effect.provideContext(checkup, context) }
  }
)
