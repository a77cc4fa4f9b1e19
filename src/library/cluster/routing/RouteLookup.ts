/** Finds the nodes where a function version is warm, and grants a start lease if there are none. Lookups never change
 * roles or timers. PURE. */
import type { MemberId, Run } from "../../swim/Member.ts"
import type * as ElectionState from "../election/ElectionState.ts"
import * as Topology from "../election/Topology.ts"
import { type Input, type Of, type Output, reply, type Where } from "../state/ClusterMessage.ts"
import type { Role } from "../state/ClusterView.ts"
import * as Rendezvous from "../state/Rendezvous.ts"
import * as Leases from "./Leases.ts"
import * as Registrations from "./Registrations.ts"
import type * as Replica from "./Replica.ts"
import * as RoutingTable from "./RoutingTable.ts"

/** The subset of `ClusterState` that this module uses. */
export interface Parts {
  readonly self: Run
  readonly topology: Topology.Topology
  readonly election: ElectionState.ElectionState
  readonly replica: Replica.Replica
  readonly registrations: Registrations.Registrations
  readonly leases: Leases.Leases
  /** The duration of new leases. The actor keeps it in step with the network. */
  leaseMs: number
  readonly role: Role
  /** When each node was last asked to register again. */
  readonly reminded: Map<MemberId, number>
}

/** The maximum number of nodes to try per lookup. */
const maxTargets = 3

const toRun = ({ bootId, id }: Run): Run => ({ id, bootId })

/** Resolves a lookup without changing the state. Returns undefined if a start lease is needed or the caller must
 * register its routes again. `from` is set for remote callers. */
export const tryLookup = (
  self: Parts,
  version: string,
  from?: { readonly run: Run; readonly live: number }
): Where | undefined => {
  if (self.role === "worker") return from === undefined ? askReplica(self) : undefined
  if (from !== undefined && isForgotten(self, from)) return undefined
  const nodes = RoutingTable.nodes(self.replica.table, version, (run) => Topology.isActive(self.topology, run))
  return nodes.length === 0 ? undefined : { _tag: "Known", nodes }
}

/** Worker nodes have no routing table, so they query a replica. */
const askReplica = (self: Parts): Where => {
  const replicas = Rendezvous.order(self.self.id, Topology.keepers(self.topology), maxTargets)
  if (replicas.length === 0) return { _tag: "Granted" }
  return { _tag: "AskReplica", to: replicas.map(toRun), live: Registrations.acknowledged(self.registrations) }
}

const where = (self: Parts, version: string, asker: Run, now: number): Where => {
  const known = tryLookup(self, version)
  if (known !== undefined) return known
  const homes = Rendezvous.order(version, Topology.keepers(self.topology), maxTargets)
  // Try only the nodes that rank ahead of this node. If none responds, this node grants the lease itself.
  const others = homes.slice(0, homes.findIndex((home) => home.id === self.self.id) >>> 0)
  return others.length === 0 ? lease(self, version, asker, now) : { _tag: "AskHome", to: others.map(toRun) }
}

const lease = (self: Parts, version: string, asker: Run, now: number): Where => {
  const counts = (run: Run) => Topology.isActive(self.topology, run)
  const nodes = RoutingTable.nodes(self.replica.table, version, counts)
  return nodes.length > 0
    ? { _tag: "Known", nodes }
    : Leases.acquire(self.leases, version, asker, now, counts, self.leaseMs)
}

export const isLookup = ({ _tag }: Input): boolean =>
  _tag === "Locate" || _tag === "Query" || _tag === "LeaseAsked" || _tag === "LeaseRenewed" || _tag === "LeaseEnded"

export const apply = (
  self: Parts,
  input: Of<"Locate" | "Query" | "LeaseAsked" | "LeaseRenewed" | "LeaseEnded">,
  out: Array<Output>
): void => {
  const { now, version } = input
  switch (input._tag) {
    case "Locate":
      return reply(out, input.ask, { _tag: "Located", where: where(self, version, self.self, now) })
    case "Query": {
      requestReregistration(self, input, out)
      // If the caller mistook this worker node for a replica, handle the lease here to avoid another hop.
      const found = self.role === "worker"
        ? lease(self, version, input.from, now)
        : where(self, version, input.from, now)
      return reply(out, input.ask, { _tag: "Located", where: found })
    }
    case "LeaseAsked":
      return reply(out, input.ask, { _tag: "Located", where: lease(self, version, input.from, now) })
    case "LeaseRenewed":
      return reply(out, input.ask, {
        _tag: "Renewed",
        held: Leases.renew(self.leases, version, input.from, now, self.leaseMs)
      })
    case "LeaseEnded":
      return Leases.end(self.leases, version, input.from)
  }
}

/** Whether a node reports that it has registered routes, but the local routing table has none of them. */
const isForgotten = (self: Parts, { live, run }: { readonly run: Run; readonly live: number }): boolean =>
  live > 0 && RoutingTable.liveOf(self.replica.table, run) === 0

/** Asks a node to register its routes again if they are missing from the local routing table. */
const requestReregistration = (self: Parts, { from, live, now }: Of<"Query">, out: Array<Output>): void => {
  const { reign } = self.election
  if (self.role === "worker" || reign === undefined || !isForgotten(self, { run: from, live })) return
  if (now - (self.reminded.get(from.id) ?? Number.NEGATIVE_INFINITY) < remindInterval) return
  if (self.reminded.size >= maxReminded) self.reminded.clear()
  self.reminded.set(from.id, now)
  out.push({ _tag: "SendReregister", to: from, reign })
}

const remindInterval = 5000
const maxReminded = 4096

/** Counts the live routes on active nodes. */
export const routes = (self: Parts): number =>
  self.role === "worker"
    ? self.registrations.live
    : RoutingTable.count(self.replica.table, (run) => Topology.isActive(self.topology, run))

/** Iterates over the known versions. A worker node knows only its own. */
export const versions = (self: Parts): Iterator<string> =>
  self.role === "worker" ? self.registrations.own.keys() : self.replica.table.versions.keys()

/** A function version and the nodes where it is warm. */
export interface Route {
  readonly version: string
  readonly nodes: ReadonlyArray<Run>
}

/** Takes up to `limit` versions from the iterator `rest`, and returns their routes. */
export const someRoutes = (
  self: Parts,
  rest: Iterator<string>,
  limit: number
): { readonly routes: ReadonlyArray<Route>; readonly done: boolean } => {
  const counts = (run: Run) => Topology.isActive(self.topology, run)
  const routes: Array<Route> = []
  for (let i = 0; i < limit; i++) {
    const { done, value: version } = rest.next()
    if (done === true) return { routes, done }
    const own = self.registrations.own.get(version)?.live === true ? [self.self] : []
    const nodes = self.role === "worker" ? own : RoutingTable.nodes(self.replica.table, version, counts)
    if (nodes.length > 0) routes.push({ version, nodes })
  }
  return { routes, done: false }
}
