/** Keeps an unencrypted transport off the network. Anyone who reached one of its sockets could join the cluster, read its
 * state and call its services. */
import * as Effect from "effect/Effect"
import { isLoopback } from "../membership/Loopback.ts"
import { formatAddress, type Transport, TransportError } from "../membership/Transport.ts"
import type { Address } from "../swim/Member.ts"

export const explain = (bind: Address, remedy: string): string =>
  `${formatAddress(bind)} is reachable from other machines, so it needs a cluster key; ${remedy}`

/** Refuses to bind any address but loopback. */
export const restrict = (transport: Transport["Service"], remedy: string): Transport["Service"] => {
  const check = (bind: Address): Effect.Effect<void, TransportError> => {
    if (isLoopback(bind.host)) return Effect.void
    const detail = explain(bind, remedy)
    return Effect.fail(
      new TransportError({ reason: "PermissionDenied", address: formatAddress(bind), cause: detail, detail })
    )
  }

  return {
    ...transport,
    datagrams: (bind) => Effect.andThen(check(bind), () => transport.datagrams(bind)),
    listen: (bind, options) => Effect.andThen(check(bind), () => transport.listen(bind, options))
  }
}
