/** Accepts each job ID once, without a coordinator.
 *
 * A node first marks the ID as "being accepted", and then asks the other nodes whether they have stored or marked the
 * same ID. If two nodes race for the same ID, at least one sees the other's mark and backs off. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Random from "effect/Random"
import * as Batcher from "../../../library/actor/Batcher.ts"
import * as Bounded from "../../../os/Bounded.ts"
import type { Handlers } from "./JobPeers.ts"
import * as JobRecord from "./JobRecord.ts"
import type { Accepted, JobStoreError, NewJob } from "./JobStore.ts"
import { type Lookup, newest, type Options } from "./Lookup.ts"
import { isOver, type Node } from "./Roster.ts"
import * as StoreRules from "./StoreRules.ts"

type Found = Effect.Success<ReturnType<Handlers["JobFind"]>>[number]
/** Stores the job, in place of the one that other nodes have, if any. Returns undefined if it must be looked up again. */
type Store = (replaced?: JobRecord.JobRecord) => Effect.Effect<Accepted | undefined, JobStoreError>

export const replaces = ({ reusesId }: NewJob, record: JobRecord.JobRecord | undefined): boolean =>
  reusesId === true && record !== undefined && JobRecord.isAbandoned(record)

const maxForeignMarks = 10_000
const foreignMarkMs = 2000
const raceTimeout = "20 seconds"

export const make = Effect.fnUntraced(
  function*({ disk, replicator, roster }: Options, { acknowledge, askAll }: Lookup) {
    const clock = yield* Clock.Clock
    const fork = yield* FiberSet.makeRuntime()
    const accepting = new Set<string>()
    /** Marks that this node stores on behalf of joining or leaving nodes, which it cannot query. Each mark expires after
     * `foreignMarkMs`. */
    const foreign = new Map<string, { readonly node: string; readonly until: number }>()

    const foreignMark = (id: string): string | undefined => {
      const mark = foreign.get(id)
      return mark !== undefined && !isOver(mark.until, clock.currentTimeMillisUnsafe(), foreignMarkMs)
        ? mark.node
        : undefined
    }

    /** Stores a peer's mark if this node cannot query that peer. Returns false if a third node has marked the ID. */
    const markFor = (peer: Node, id: string): boolean => {
      const node = foreignMark(id)
      if (node !== undefined || roster.knows(peer)) return (node ?? peer.id) === peer.id
      Bounded.trim(foreign, maxForeignMarks - 1)
      foreign.set(id, { node: peer.id, until: clock.currentTimeMillisUnsafe() + foreignMarkMs })
      return true
    }

    const serveFind: Handlers["JobFind"] = ({ acceptor, ids, withElement }) =>
      Effect.forEach(ids, (id) => {
        // Check the marks before reading the disk, because a mark is removed after its job is stored.
        const isAccepting = accepting.has(id) || (acceptor !== undefined && !markFor(acceptor, id))
        return Effect.map(disk.run("find", { id, withElement }), (record) => ({ accepting: isAccepting, record }))
      }, { concurrency: "unbounded" })

    const lookups = Batcher.make({
      run: (ids: ReadonlyArray<string>) =>
        Effect.map(
          askAll((_) => _.JobFind({ ids, withElement: false, acceptor: replicator.self })),
          (answers) => ids.map((_, i) => answers.flatMap((answer): Array<Found> => answer.slice(i, i + 1)))
        ),
      sizeOf: () => 4096,
      overflow: StoreRules.queueFull,
      fork
    })

    /** Returns undefined if another request is accepting the same ID. */
    const storeOnce = (job: NewJob, store: Store) => {
      const { id } = job
      return Effect.acquireUseRelease(
        Effect.sync(() => !accepting.has(id) && accepting.add(id).size > 0),
        Effect.fnUntraced(function*(isMarked) {
          if (!isMarked) return undefined
          const isForeign = foreignMark(id) !== undefined
          const answers = roster.others().length === 0 ? [] : yield* lookups.submit(id)
          const record = newest(answers.map((answer) => answer.record))
          const replaced = replaces(job, record) ? record : undefined
          if (record !== replaced && record !== undefined && !JobRecord.isHeld(record)) {
            return yield* acknowledge(record)
          }
          const isContested = isForeign || answers.some((answer) => answer.accepting)
          return isContested ? undefined : yield* store(replaced)
        }),
        (isMarked) => Effect.sync(() => isMarked && accepting.delete(id))
      )
    }

    const deduplicate = Effect.fnUntraced(
      function*(job: NewJob, store: Store) {
        for (let round = 1;; round++) {
          const result = yield* storeOnce(job, store)
          if (result !== undefined) return result
          yield* Effect.sleep(yield* Random.nextIntBetween(1, Math.min(10 * 2 ** round, 500)))
        }
      },
      Effect.timeoutOrElse({
        duration: raceTimeout,
        orElse: () => StoreRules.unavailable("another request with the same job ID is still in progress; try again")
      })
    )

    return { deduplicate, serveFind }
  }
)
