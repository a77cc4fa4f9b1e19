/** Checks R1, R2, R3, R6, H1 and route filtering while the control plane runs, and R4 and R5 once it has settled. */
import * as Reign from "../../../src/library/cluster/election/Reign.ts"
import type * as ReignStore from "../../../src/library/cluster/election/ReignStore.ts"
import * as RoutingTable from "../../../src/library/cluster/routing/RoutingTable.ts"
import type * as ClusterState from "../../../src/library/cluster/state/ClusterState.ts"
import type { Run } from "../../../src/library/swim/Member.ts"
import * as Invariants from "../../library/cluster/election/Invariants.ts"
import type { ControlCluster, Process } from "./ControlCluster.ts"
import type { Watcher } from "./Doors.ts"

/** Tracks a deploy from the moment it is requested. */
export interface Deploy {
  readonly name: string
  /** Unique to this deploy. */
  readonly code: string
  readonly at: number
  /** Set once the deploy is acknowledged. */
  version: string | undefined
  acknowledgedAt: number | undefined
  /** The disks that held it when it was acknowledged, each with its replacement count. */
  copies: ReadonlyArray<string>
  removal: "none" | "asked" | "done"
}

/** The reigns a process has followed. */
interface Watch {
  readonly state: ClusterState.ClusterState
  highest: Reign.Reign | undefined
  obeyedAt: number
  /** The highest reign in which it applied a control message. */
  applied: Reign.Reign | undefined
}

const mostViolations = 20
/** A witness considers its master alive for this long after a heartbeat. */
const recentBeat = 250

export const runKey = (run: Run): string => `${run.id}/${run.bootId}`

export class ControlChecks implements Watcher {
  readonly violations: Array<string> = []
  readonly deploys: Array<Deploy> = []
  /** Every reign that took effect on its master, and when. */
  readonly reigned = new Map<string, { readonly reign: Reign.Reign; readonly at: number }>()
  cluster: ControlCluster | undefined
  readonly counts = { reigns: 0, applied: 0, begun: 0, found: 0, supported: 0, handovers: 0 }
  private readonly watches = new Map<Process, Watch>()
  /** Processes that have joined the cluster. */
  private readonly joined = new Set<string>()
  private readonly joinedBefore = new Map<Process, ReadonlySet<string>>()
  /** The last epoch each member claimed. */
  private readonly claimed = new Map<string, number>()
  private readonly onDisk = new Map<string, Reign.Reign | undefined>()
  /** The claim each member supported in each epoch. */
  private readonly support = new Map<string, string>()
  /** Completed handovers. No write may start in the previous reign. */
  private readonly granted = new Map<string, Reign.Reign>()

  get now(): number {
    return this.cluster?.world.now ?? 0
  }

  violate(invariant: string, process: Process | undefined, what: string): void {
    if (this.violations.length >= mostViolations) return
    this.violations.push(
      `${invariant} at ${this.now.toFixed(1)}${process === undefined ? "" : ` ${process.id}`}: ${what}`
    )
  }

  // ---- events

  born(process: Process, state: ClusterState.ClusterState): void {
    const watch: Watch = { state, highest: state.election.reign, obeyedAt: this.now, applied: undefined }
    this.watches.set(process, watch)
    this.joinedBefore.set(process, new Set(this.joined))
    const onDisk = this.onDisk.get(process.id)
    if (onDisk !== undefined && Reign.isLower(state.election.reign, onDisk)) {
      this.violate("R2", process, `starts with ${show(state.election.reign)}, its disk has ${show(onDisk)}`)
    }
    let current = state.election.reign
    Object.defineProperty(state.election, "reign", {
      get: () => current,
      set: (next: Reign.Reign | undefined) => {
        current = next
        if (process.alive && next !== undefined) this.obeyed(process, watch, next)
      }
    })

    // Every step of the election ends by setting this field.
    let due = state.election.expected
    Object.defineProperty(state.election, "expected", {
      get: () => due,
      set: (next: number) => {
        due = next
        for (const broken of Invariants.violations(state.election)) {
          this.violate("R6", process, `not true that ${broken}`)
        }
      }
    })
  }

  died(process: Process): void {
    this.watches.delete(process)
  }

  replaced(id: string): void {
    this.onDisk.delete(id)
    this.claimed.delete(id)
  }

  ended(process: Process, cause: string): void {
    this.violate("running", process, `its program ended: ${cause.slice(0, 300)}`)
  }

  complained(process: Process, line: string): void {
    if (expected.some((pattern) => pattern.test(line))) return

    const [, peer] = failedSync.exec(line) ?? []
    if (peer === undefined) return this.violate("running", process, line.slice(0, 500))
    const isCutOff = this.cluster?.wasCutOff(process.id, peer, this.now - syncRoundMs) === true
    if (!isCutOff) this.violate("sync", process, line.slice(0, 500))
  }

  ready(process: Process): void {
    const { services } = process
    this.joined.add(runKey(process))
    if (services === undefined || this.cluster === undefined) return
    const seen = this.cluster.run(process, services.membership.members, 0)
    const self = this.cluster.run(process, services.membership.self, 0)
    if (seen?._tag !== "Success" || self?._tag !== "Success") return
    for (const member of seen.value) {
      // Concurrent joiners may each have seen the other.
      if (member.id === process.id || this.joinedBefore.get(process)?.has(runKey(member)) !== true) continue
      if (member.startedAt < self.value.startedAt) continue
      this.violate("R3", process, `is not younger than ${member.id}, which it saw when it joined`)
    }
  }

  /** Checks R2 and the ordering of reigns. */
  private obeyed(process: Process, watch: Watch, reign: Reign.Reign): void {
    this.counts.reigns++
    if (Reign.isLower(reign, watch.highest)) {
      return this.violate("R2", process, `obeys ${show(reign)} after ${show(watch.highest)}`)
    }
    watch.highest = reign
    watch.obeyedAt = this.now
    if (!Reign.isHeldBy(reign, process)) return
    const key = Reign.toBytes(reign).join()
    if (this.reigned.has(key)) return
    this.reigned.set(key, { reign, at: this.now })
    const before = this.claimed.get(process.id) ?? 0
    if (reign.epoch <= before) this.violate("R2", process, `reigns by ${show(reign)} after epoch ${before}`)
    this.claimed.set(process.id, Math.max(before, reign.epoch))
    if (reign.kind === "granted" && reign.predecessor !== undefined) {
      this.counts.handovers++
      this.granted.set(`${reign.predecessor.epoch}/${reign.predecessor.bootId}`, reign)
    }
  }

  saved(process: Process, { reign }: ReignStore.Saved): void {
    this.onDisk.set(process.id, Reign.max(this.onDisk.get(process.id), reign))
  }

  /** R1: a control message from a superseded reign is never applied. */
  applied(process: Process, what: string, reign: Reign.Reign, known: Reign.Reign | undefined): void {
    const watch = this.watches.get(process)
    if (watch === undefined) return
    this.counts.applied++
    if (Reign.isLower(reign, known)) {
      this.violate("R1", process, `applied ${what} of ${show(reign)}, obeys ${show(known)}`)
    }
    if (Reign.isLower(reign, watch.applied)) {
      this.violate("R1", process, `applied ${what} of ${show(reign)} after ${show(watch.applied)}`)
    } else watch.applied = reign
  }

  /** H1: a master stops writing once it has handed over. */
  begun(process: Process, reign: Reign.Reign): void {
    this.counts.begun++
    const grant = this.granted.get(`${reign.epoch}/${reign.bootId}`)
    if (grant !== undefined) {
      this.violate("H1", process, `a write begins in ${show(reign)}, handed over as ${show(grant)}`)
    }
    if (!Reign.isHeldBy(reign, process)) this.violate("R1", process, `a write begins in ${show(reign)}`)
  }

  /** A node supports one claim per epoch, and none while it can hear its master. */
  supported(process: Process, claim: Reign.Reign): void {
    this.counts.supported++
    const key = `${process.id}/${process.bootId}/${claim.epoch}`
    const before = this.support.get(key)
    if (before !== undefined && before !== runKey(claim)) {
      this.violate("R1", process, `supports ${runKey(claim)} and ${before} in epoch ${claim.epoch}`)
    }
    this.support.set(key, runKey(claim))
    const election = this.watches.get(process)?.state.election
    const reign = election?.reign
    const watch = election?.witnessing.watch
    if (watch?.heard !== true || watch.lost || watch.refused || !Reign.isHeldBy(reign, watch.target)) return
    const silent = this.now * process.skew.rate - watch.lastBeat
    if (silent > recentBeat || Reign.isHeldBy(reign, { id: claim.id, bootId: claim.bootId })) return
    this.violate("evidence", process, `supports ${show(claim)}, ${silent.toFixed()} ms after a beat of ${show(reign)}`)
  }

  /** A lookup never returns a process that the responding node knows to be gone. */
  found(process: Process, version: string, nodes: ReadonlyArray<Run>): void {
    const watch = this.watches.get(process)
    if (watch === undefined) return
    this.counts.found++
    for (const run of nodes) {
      const node = watch.state.topology.nodes.get(run.id)
      const { status } = node?.member ?? { status: "unknown" }
      if (node?.bootId === run.bootId && (status === "alive" || status === "suspect")) continue
      const here = node?.bootId === run.bootId ? status : "another run"
      this.violate("filter", process, `chose ${runKey(run)} for ${version}, which is ${here} here`)
    }
  }

  // ---- queries

  state(process: Process): ClusterState.ClusterState | undefined {
    return this.watches.get(process)?.state
  }

  /** When the process adopted its current reign. */
  since(process: Process): number {
    return this.watches.get(process)?.obeyedAt ?? this.now
  }

  /** The reign that all running processes follow, provided that its master is running. */
  common(): Reign.Reign | undefined {
    const running = this.cluster?.running ?? []
    const [first, ...rest] = running.map((process) => this.state(process)?.election.reign)
    if (first === undefined || !rest.every((reign) => Reign.equals(reign, first))) return undefined
    return running.some((process) => Reign.isHeldBy(first, process)) ? first : undefined
  }

  /** R5: describes any difference between the master's table and its replicas. */
  tables(): string | undefined {
    const digests = (this.cluster?.running ?? []).flatMap((process) => {
      const state = this.state(process)
      if (state === undefined || state.role === "worker") return []
      const { hash, size } = RoutingTable.digest(state.replica.table)
      return [`${process.id}: ${size} ${hash.toString(16)}`]
    })
    return new Set(digests.map((text) => text.split(": ")[1])).size <= 1 ? undefined : digests.join(", ")
  }

  /** Lists the incorrect routes in the master's table. */
  wrongRoutes(): ReadonlyArray<string> {
    const master = (this.cluster?.running ?? []).find((process) => this.state(process)?.role === "master")
    const table = master === undefined ? undefined : this.state(master)?.replica.table
    if (table === undefined) return ["there is no master"]
    return (this.cluster?.running ?? []).flatMap((process) =>
      [...this.state(process)?.registrations.own.values() ?? []].flatMap((entry) => {
        const known = RoutingTable.live(table, entry.version).some((one) =>
          one.node === process.id && one.bootId === process.bootId
        )
        return known === entry.live ? [] : [`${process.id} ${entry.live ? "runs" : "does not run"} ${entry.version}`]
      })
    )
  }
}

/** Only a node that was cut off from the named peer may log this. */
const failedSync = /cannot sync the catalog with its peers.*\((n\d+): .*timed out/
/** A sync that began during a partition can time out this long after it, on a slow clock. */
const syncRoundMs = 10_000

/** Log messages expected after a full disk or a power loss. */
const expected = [
  /could not save the current master and epoch to disk/,
  /cannot write the catalog to disk/,
  /damaged catalog files have not been restored/,
  /ignoring corrupt record of the last known master/
]

export const show = (reign: Reign.Reign | undefined): string =>
  reign === undefined ? "nothing" : `${reign.epoch} ${reign.kind} ${reign.id}/${reign.bootId}`
