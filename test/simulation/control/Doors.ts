/** Intercepts a node's actor, manager, disk and membership. The wrappers report to the `Watcher`, and change
 * behavior only when a mutant is active. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { ClusterActor, itemKey } from "../../../src/library/cluster/ClusterActor.ts"
import type { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import * as Reign from "../../../src/library/cluster/election/Reign.ts"
import * as ReignStore from "../../../src/library/cluster/election/ReignStore.ts"
import * as RoutingTable from "../../../src/library/cluster/routing/RoutingTable.ts"
import type * as ClusterMessage from "../../../src/library/cluster/state/ClusterMessage.ts"
import type * as ClusterState from "../../../src/library/cluster/state/ClusterState.ts"
import type * as Store from "../../../src/library/cluster/Store.ts"
import type { Change } from "../../../src/library/membership/Changes.ts"
import * as Membership from "../../../src/library/membership/Membership.ts"
import type { Run } from "../../../src/library/swim/Member.ts"
import { CatalogRpc } from "../../../src/platform/catalog/CatalogRpc.ts"
import type { RecordStore } from "../../../src/platform/catalog/RecordStore.ts"
import type * as SimDisk from "../../../src/testing/SimDisk.ts"
import type { Process } from "./ControlCluster.ts"

/** The rule that a mutant breaks. */
export type Mutant =
  /** Applies control messages from older reigns. */
  | "no-fence"
  /** Follows whichever reign it heard of last. */
  | "no-order"
  /** Supports every claim and follows it without a majority of witnesses. */
  | "no-evidence"
  /** Forgets the reign on restart. */
  | "no-floor"
  /** Keeps routing to dead nodes. */
  | "no-filter"
  /** Acknowledges catalog writes before syncing them. */
  | "no-fsync"
  /** Keeps writing after a handover. */
  | "no-seal"
  /** Trusts each member's own clock for its age. */
  | "no-age"
  /** Gives later writes lower stamps. */
  | "no-stamp"
  /** Never answers a peer that compares catalogs. */
  | "no-sync"

export interface Watcher {
  readonly born: (process: Process, state: ClusterState.ClusterState) => void
  readonly died: (process: Process) => void
  /** The node's disk was wiped. */
  readonly replaced: (id: string) => void
  /** The process joined the cluster. */
  readonly ready: (process: Process) => void
  readonly ended: (process: Process, cause: string) => void
  readonly complained: (process: Process, line: string) => void
  /** A control message from `reign` was applied while the node was following `known`. */
  readonly applied: (process: Process, what: string, reign: Reign.Reign, known: Reign.Reign | undefined) => void
  /** A write was allowed to start. */
  readonly begun: (process: Process, reign: Reign.Reign) => void
  readonly supported: (process: Process, claim: Reign.Reign) => void
  /** A lookup was served from this node's table. */
  readonly found: (process: Process, version: string, nodes: ReadonlyArray<Run>) => void
  /** A reign was persisted. */
  readonly saved: (process: Process, saved: ReignStore.Saved) => void
}

interface Base {
  readonly process: Process
  readonly mutant: Mutant | undefined
  readonly watcher: Watcher
}

export interface Doors extends Base {
  readonly actor: ClusterActor["Service"]
  readonly state: ClusterState.ClusterState
}

type Answer = ClusterMessage.Answer
type Actor = ClusterActor["Service"]
type Question = Parameters<Actor["ask"]>[0]
type Posted = Parameters<Actor["post"]>[0]

const asWitnessed = (reign: Reign.Reign, process: Process): Reign.Reign =>
  reign.kind === "plain" && !Reign.isHeldBy(reign, process) ? { ...reign, kind: "witnessed" } : reign

export const actor = (doors: Doors): Actor => {
  const { actor, mutant, process, state } = doors
  /** Applies the mutant to an incoming reign. */
  const hear = (reign: Reign.Reign): Effect.Effect<Reign.Reign> => {
    if (process.paused) return Effect.succeed(reign)
    if (mutant === "no-evidence") return Effect.succeed(asWitnessed(reign, process))
    if (mutant !== "no-order") return Effect.succeed(reign)
    const forget = actor.read(({ election }) => {
      if (Reign.isLower(reign, election.reign)) election.reign = undefined
    })
    return Effect.as(Effect.ignore(forget), reign)
  }
  const post = (input: Posted): Effect.Effect<void> =>
    input._tag === "ReignHeard"
      ? Effect.flatMap(hear(input.reign), (reign) => actor.post({ ...input, reign }))
      : actor.post(input)
  const ask = (question: Question) =>
    Effect.gen(function*() {
      if (question._tag === "Contested") {
        return yield* actor.ask({ ...question, reign: yield* hear(question.reign) })
      }
      const known = state.election.reign
      const asked = mutant === "no-fence" && known !== undefined &&
          (question._tag === "RegisterReceived" || question._tag === "SubscribeAsked")
        ? { ...question, reign: known }
        : question
      return heard(doors, question, yield* actor.ask(asked), known)
    })
  return ClusterActor.of({ ...actor, post, ask })
}

const heard = (doors: Doors, question: Question, answer: Answer, known: Reign.Reign | undefined): Answer => {
  const { mutant, process, state, watcher } = doors
  if (!process.alive) return answer
  switch (question._tag) {
    case "RegisterReceived":
    case "SubscribeAsked": {
      const { reign } = question
      const done = answer._tag === "Registered" || answer._tag === "Subscribed"
      if (!done || reign === undefined) return answer
      // Apply a stale message as if it belonged to the current reign.
      const obeyed = state.election.reign
      const inherited = "next" in question && question.next === true && Reign.isSuccessor(obeyed, reign)
      if (inherited && obeyed !== undefined) watcher.applied(process, question._tag, obeyed, obeyed)
      else watcher.applied(process, question._tag, reign, known)
      return answer
    }
    case "WriteAsked": {
      if (answer._tag === "Writable") watcher.begun(process, answer.reign)
      const closed = mutant === "no-seal" && answer._tag === "NotMaster" && Reign.isHeldBy(known, process)
      if (!closed || known === undefined) return answer
      watcher.begun(process, known)
      return { _tag: "Writable", reign: known }
    }
    case "SupportAsked": {
      if (answer._tag !== "Supported") return answer
      const given: Answer = mutant === "no-evidence" ? { ...answer, support: "supported" } : answer
      if (given.support === "supported") watcher.supported(process, question.claim)
      return given
    }
    case "Locate":
    case "Query":
    case "LeaseAsked": {
      if (answer._tag !== "Located") return answer
      const entries = mutant === "no-filter" ? RoutingTable.live(state.replica.table, question.version) : []
      const nodes = entries.map(({ bootId, node }) => ({ id: node, bootId }))
      const where = nodes.length > 0 ? { _tag: "Known", nodes } as const : answer.where
      if (where._tag === "Known") watcher.found(process, question.version, where.nodes)
      return { _tag: "Located", where }
    }
    default:
      return answer
  }
}

/** Wraps the manager that the catalog uses. */
export const manager = (
  given: ClusterManager["Service"],
  { mutant, process, state, watcher }: Doors
): ClusterManager["Service"] => ({
  ...given,
  admit: (reign) =>
    Effect.suspend(() => {
      const known = state.election.reign
      const passed = Effect.sync(() => {
        if (process.alive) watcher.applied(process, "catalog", reign, known)
      })
      const admitted = Effect.andThen(given.admit(reign), passed)
      return mutant === "no-fence" ? Effect.catchTag(admitted, "LowerReign", () => passed) : admitted
    }),
  isOpen: mutant === "no-seal" ? Effect.succeed(true) : given.isOpen,
  observeEpoch: mutant === "no-floor" ? () => Effect.void : given.observeEpoch
})

/** Injects the `no-stamp` mutant. */
export const stamps = (recordStore: RecordStore, mutant: Mutant | undefined): void => {
  if (mutant !== "no-stamp") return
  let sequence = 1_000_000
  recordStore.nextStamp = (epoch, master) => ({ epoch, sequence: --sequence, master })
}

/** Injects the `no-sync` mutant, by replacing one of the catalog's handlers. */
export const catalogHandlers = (mutant: Mutant | undefined): Layer.Layer<never> =>
  mutant === "no-sync" ? CatalogRpc.toLayerHandler("CatalogCompare", () => Effect.never) : Layer.empty

/** Injects the `no-fsync` mutant. */
export const diskOf = (mutant: Mutant | undefined): Partial<SimDisk.Conditions> =>
  mutant === "no-fsync" ? { lies: (path) => path !== ReignStore.path } : {}

export const storeOf = (store: Store.Store["Service"], { mutant, process, watcher }: Base): Store.Store["Service"] => ({
  ...store,
  read: (path) => mutant === "no-floor" && path === ReignStore.path ? store.read("cluster/nothing") : store.read(path),
  replace: (path, bytes) =>
    path !== ReignStore.path ?
      store.replace(path, bytes) :
      Effect.tap(store.replace(path, bytes), () =>
        Effect.sync(() => {
          const saved = ReignStore.fromBytes(bytes)
          if (saved !== undefined && process.alive) watcher.saved(process, saved)
        }))
})

export const membership = <E, R>(
  layer: Layer.Layer<Membership.Membership, E, R>,
  { mutant, process }: Base
): Layer.Layer<Membership.Membership, E, R> => {
  if (mutant !== "no-evidence" && mutant !== "no-age") return layer
  const rewrite = (change: Change): Change =>
    change._tag === "ItemChanged" && change.key === itemKey
      ? { ...change, value: witnessed(change.value, process) }
      : change
  return Layer.effect(
    Membership.Membership,
    Effect.map(Membership.Membership, (given) =>
      mutant === "no-age"
        ? { ...given, self: Effect.map(given.self, (self) => ({ ...self, startedAt: ageOf(process) })) }
        : { ...given, changes: Stream.map(given.changes, rewrite) })
  ).pipe(Layer.provide(layer))
}

const witnessed = (bytes: Uint8Array, process: Process): Uint8Array => {
  const reign = Reign.fromBytes(bytes)
  return reign === undefined ? bytes : Reign.toBytes(asWitnessed(reign, process))
}

const ageOf = ({ bornAt, skew }: Process): number => Math.floor(1_700_000_000_000 + bornAt * skew.rate + skew.offset)
