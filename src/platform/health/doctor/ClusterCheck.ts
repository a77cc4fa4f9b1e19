/** The checks of the cluster as a whole. They read the catalog and the nodes' reports, and are shared by `shoal doctor`
 * and the master's continuous evaluation. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as ClusterView from "../../../library/cluster/state/ClusterView.ts"
import { formatAddress } from "../../../library/membership/Transport.ts"
import { isActive } from "../../../library/swim/Member.ts"
import * as OffsiteCheck from "../../backup/OffsiteCheck.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import { Certificates } from "../../certificates/Certificates.ts"
import { Secrets } from "../../secrets/Secrets.ts"
import * as Environments from "../../tokens/Environments.ts"
import { Tokens } from "../../tokens/Tokens.ts"
import { Upgrades } from "../../upgrade/Upgrades.ts"
import { readSettings } from "../alerts/Notifier.ts"
import * as Dismissals from "../Dismissals.ts"
import * as Machines from "../Machines.ts"
import * as CertificateCheck from "./CertificateCheck.ts"
import * as ConflictCheck from "./ConflictCheck.ts"
import * as DomainCheck from "./DomainCheck.ts"
import type * as Facts from "./Facts.ts"
import * as GroupCheck from "./GroupCheck.ts"
import * as IsolationCheck from "./IsolationCheck.ts"
import * as MachineCheck from "./MachineCheck.ts"
import * as SecretCheck from "./SecretCheck.ts"
import { SelfCheck } from "./SelfCheck.ts"
import * as TokenCheck from "./TokenCheck.ts"
import * as UpgradeCheck from "./UpgradeCheck.ts"
import * as VolumeCheck from "./VolumeCheck.ts"

/** Reads the members, and the machines that should be among them. */
export const roster = Effect.gen(function*() {
  const view = yield* (yield* ClusterManager).view
  const added = (yield* Machines.list).filter(({ removed }) => removed !== true)
  const nodes = view.members.filter(({ meta }) => meta !== undefined)
  return {
    added,
    active: nodes.filter(({ status }) => isActive(status)),
    self: view.self,
    master: ClusterView.master(view)?.id,
    machines: added.map(({ name }) => name),
    members: nodes.map(({ id, meta, status }) => ({ id, status, release: meta?.release }))
  }
})

export const examine = Effect.fnUntraced(function*(
  { active, added, machines, members }: Effect.Success<typeof roster>,
  nodes: ReadonlyArray<Facts.Report>
) {
  const certificates = yield* Certificates
  // Only a node with a release source has this service.
  const upgrades = Option.getOrUndefined(yield* Effect.serviceOption(Upgrades))
  const hosts = CertificateCheck.isAcmeOff(nodes) ? certificates.listWithoutOrders : certificates.list
  const listed = yield* (yield* Tokens).list
  const records = yield* (yield* Catalog).list
  const now = yield* Clock.currentTimeMillis
  const backups = yield* OffsiteCheck.examine
  const { webhook } = yield* readSettings
  const dismissed = yield* Dismissals.list
  const absent = yield* (yield* SelfCheck).findAbsent(({ bootId, id }) =>
    machines.includes(id) || dismissed.some((each) => each.id === id && each.bootId === bootId)
  )
  return [
    ...absent,
    ...MachineCheck.running(machines, members),
    ...MachineCheck.addresses(added, active.map(({ address, id }) => ({ id, address: formatAddress(address) }))),
    ...MachineCheck.settings(nodes, machines),
    ...MachineCheck.runtimes(nodes, machines),
    ...upgrades ? UpgradeCheck.examine(yield* upgrades.status, now) : [],
    ...yield* ConflictCheck.examine(records),
    ...CertificateCheck.examine(yield* hosts),
    ...SecretCheck.examine(yield* (yield* Secrets).list),
    ...TokenCheck.examine(listed, now),
    ...GroupCheck.tokens(records, yield* Effect.forEach(listed, Environments.exclude)),
    ...IsolationCheck.examine(nodes, listed),
    ...yield* DomainCheck.examine,
    ...yield* VolumeCheck.examine,
    ...backups,
    ...machines.length === 0
      ? []
      : MachineCheck.precautions({ hasBackups: backups.length > 0, hasWebhook: webhook !== null })
  ]
})
