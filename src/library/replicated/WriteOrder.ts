/** Sends a member's writes to a key one at a time, in call order, because batches can overtake each other. Of the
 * unconditional writes that wait together, only the last is sent, so a busy key keeps up. Invariants: S8 (a member's
 * writes to a key keep their order). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type { NoMaster } from "../cluster/ClusterError.ts"
import type { Outcome, Write } from "../cluster/StateRpc.ts"

type Send = Effect.Effect<Outcome, NoMaster>

interface Call {
  readonly isConditional: boolean
  /** Completes with the result of the write that replaced this one, or with undefined when it is this one's turn. */
  readonly turn: Deferred.Deferred<Outcome | undefined, NoMaster>
}

interface Queue {
  /** Oldest first. */
  readonly calls: Set<Call>
  sender: Call
}

export interface Options {
  /** Completes once no request for the key is in flight. */
  readonly settled: (key: string) => Effect.Effect<void>
  /** Applies the time limit of a write that has to wait. */
  readonly withTimeout: (send: Send) => Send
}

export class WriteOrder {
  private readonly queues = new Map<string, Queue>()
  private readonly options: Options

  constructor(options: Options) {
    this.options = options
  }

  run({ expected, key }: Write, send: Send): Send {
    return Effect.uninterruptibleMask((restore) => {
      const call: Call = { isConditional: expected !== undefined, turn: Deferred.makeUnsafe() }
      const queue = this.queues.get(key) ?? { calls: new Set(), sender: call }
      this.queues.set(key, queue)
      queue.calls.add(call)
      const leave = (exit: Exit.Exit<Outcome, NoMaster>) => this.leave(key, queue, call, exit)
      if (queue.sender === call) return Effect.onExit(restore(send), leave)
      let isDetached = false
      // A write that replaces others must finish for their sake, even if its own caller is interrupted.
      const detach = Effect.uninterruptible(Effect.suspend(() => {
        isDetached = true
        return Effect.forkDetach(Effect.onExit(send, (exit) => {
          this.share(queue, call, exit)
          return leave(exit)
        }))
      }))
      const inTurn = Effect.flatMap(Deferred.await(call.turn), (outcome) => {
        if (outcome !== undefined) return Effect.succeed(outcome)
        const [oldest] = queue.calls
        return oldest === call ? send : Effect.flatMap(detach, Fiber.join)
      })
      return Effect.onExit(restore(this.options.withTimeout(inTurn)), (exit) => isDetached ? Effect.void : leave(exit))
    })
  }

  /** Gives a write's result to the calls that it replaced. If it was rejected, they get their own turn. */
  private share({ calls }: Queue, call: Call, exit: Exit.Exit<Outcome, NoMaster>): void {
    if (Exit.isSuccess(exit) && exit.value._tag !== "Written") return
    for (const replaced of calls) {
      if (replaced === call) return
      calls.delete(replaced)
      Deferred.doneUnsafe(replaced.turn, exit)
    }
  }

  private leave(key: string, queue: Queue, call: Call, exit: Exit.Exit<Outcome, NoMaster>): Effect.Effect<void> {
    const { calls, sender } = queue
    calls.delete(call)
    if (call !== sender) return Effect.void
    const advance = Effect.sync(() => this.advance(key, queue))
    // A request outlives a caller that was interrupted or timed out.
    return Exit.isSuccess(exit)
      ? advance
      : Effect.asVoid(Effect.forkDetach(Effect.andThen(this.options.settled(key), advance)))
  }

  private advance(key: string, queue: Queue): void {
    let next: Call | undefined
    for (const call of queue.calls) {
      if (next !== undefined && (next.isConditional || call.isConditional)) break
      next = call
    }
    if (next === undefined) return void this.queues.delete(key)
    queue.sender = next
    Deferred.doneUnsafe(next.turn, Exit.succeed(undefined))
  }
}
