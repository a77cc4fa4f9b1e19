/** Group commit: one batch is processed at a time, and the items submitted meanwhile form the next batch. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"

export interface Options<A, B, E> {
  /** Returns one result for each item, in order. */
  readonly run: (items: ReadonlyArray<A>) => Effect.Effect<ReadonlyArray<B>, E>
  /** An item's approximate size in bytes. */
  readonly sizeOf: (item: A) => number
  /** The error for an item that would exceed the backlog limit. */
  readonly overflow: () => E
  /** Forks the fiber that processes the backlog. That fiber exits when the backlog is empty. */
  readonly fork: (effect: Effect.Effect<unknown>) => unknown
  /** Runs before each batch, so that more items can join it. */
  readonly gather?: Effect.Effect<unknown>
  /** Lets batches overlap. `gather` must then limit their number. */
  readonly isPipelined?: boolean
}

export interface Batcher<A, B, E> {
  readonly submit: (item: A) => Effect.Effect<B, E>
  /** Submits an item without waiting for its result. */
  readonly post: (item: A, onExit: (exit: Exit.Exit<B, E>) => void) => void
}

/** Keeps a batch below the RPC message limit, even if every character takes three bytes. */
const maxBatchSize = 2 * 1024 * 1024
const maxBacklogSize = 256 * 1024 * 1024

export const make = <A, B, E>(
  { fork, gather = Effect.yieldNow, isPipelined = false, overflow, run, sizeOf }: Options<A, B, E>
): Batcher<A, B, E> => {
  const backlog: Array<{ item: A; size: number; onExit: (exit: Exit.Exit<B, E>) => void }> = []
  let backlogSize = 0
  let isRunning = false

  const runBatch = Effect.suspend(() => {
    let size = 0
    let count = 0
    while (count < backlog.length && size < maxBatchSize) size += backlog[count++]?.size ?? 0
    const batch = backlog.splice(0, count)
    backlogSize -= size
    const finish = Effect.map(Effect.exit(run(batch.map(({ item }) => item))), (exit) => {
      batch.forEach(({ onExit }, i) => onExit(Exit.map(exit, (results) => results[i] as B)))
    })
    return isPipelined ? Effect.sync(() => void fork(finish)) : finish
  })
  // By default, yield first, so that fibers resumed by the previous batch can join the next one.
  const drain = Effect.whileLoop({
    while: () => isRunning = backlog.length > 0,
    body: () => Effect.andThen(gather, runBatch),
    step: () => {}
  })

  const post: Batcher<A, B, E>["post"] = (item, onExit) => {
    const size = sizeOf(item)
    if (backlogSize + size > maxBacklogSize) return onExit(Exit.fail(overflow()))
    backlog.push({ item, size, onExit })
    backlogSize += size
    if (isRunning) return
    isRunning = true
    fork(drain)
  }
  return { post, submit: (item) => Effect.callback((resume) => post(item, resume)) }
}
