/** A datagram socket that rebinds to the same address after a fatal error, such as the loss of its network interface.
 *
 * It retries indefinitely with backoff, and sends fail with `NotSent` in the meantime. Only one fiber may call
 * `pull`. */
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import type { Address } from "../swim/Member.ts"
import {
  type Datagrams,
  formatAddress,
  type Incoming,
  NotSent,
  type Transport,
  type TransportError
} from "./Transport.ts"

const backoff = Schedule.jittered(Schedule.min([Schedule.exponential("80 millis"), Schedule.spaced("4 seconds")]))

export interface RebindingSocket extends Datagrams {
  /** How many times the socket has been reopened. */
  readonly reopened: () => number
}

/** Binds the socket. A failure of this initial bind is not retried. */
export const open = Effect.fnUntraced(function*(
  transport: Transport["Service"],
  bind: Address
): Effect.fn.Return<RebindingSocket, TransportError, Scope.Scope> {
  const outer = yield* Effect.scope
  let inner = yield* Scope.fork(outer)
  let socket: Datagrams | undefined = yield* Scope.provide(transport.datagrams(bind), inner)
  const { address } = socket
  let reopened = 0
  let droppedBefore = 0

  const tryAgain = Effect.gen(function*() {
    inner = yield* Scope.fork(outer)
    const exit = yield* Effect.exit(Scope.provide(transport.datagrams(address), inner))
    if (Exit.isFailure(exit)) return yield* Scope.close(inner, exit)
    socket = exit.value
    reopened++
  })
  const reopen = Effect.fnUntraced(function*(error: TransportError) {
    const at = { address: formatAddress(address) }
    yield* Effect.annotateLogs(Effect.logWarning("datagram socket failed, reopening it", error.cause), at)
    droppedBefore += socket?.dropped() ?? 0
    socket = undefined
    yield* Scope.close(inner, Exit.void)
    yield* Effect.schedule(tryAgain, Schedule.while(backoff, () => socket === undefined))
    yield* Effect.annotateLogs(Effect.logInfo("reopened the datagram socket"), at)
  })

  const pull: Effect.Effect<NonEmptyReadonlyArray<Incoming>> = Effect.suspend(() =>
    socket === undefined ? Effect.never : Effect.catch(socket.pull, (error) => Effect.andThen(reopen(error), pull))
  )
  return {
    address,
    pull,
    sendAll: (datagrams) =>
      socket === undefined
        ? new NotSent({ reason: "closed", count: datagrams.length })
        : socket.sendAll(datagrams),
    dropped: () => droppedBefore + (socket?.dropped() ?? 0),
    reopened: () => reopened
  }
})
