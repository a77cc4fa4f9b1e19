/** Transfers the client-facing HTTP address to a replacement node on the same machine. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as NodeMetadata from "../../library/cluster/NodeMetadata.ts"
import type { Membership, TooLarge } from "../../library/membership/Membership.ts"
import { formatAddress } from "../../library/membership/Transport.ts"
import type { Address } from "../../library/swim/Member.ts"
import * as SystemError from "../../os/SystemError.ts"
import type * as Gateway from "../../runtime/gateway/Gateway.ts"

/** The inherited socket is unusable. The node keeps serving on its own address, and retrying will not help. */
export class AddressNotTaken extends Schema.TaggedError<AddressNotTaken>()("AddressNotTaken", {
  message: Schema.String
}) {}

const unspecified = new Set(["0.0.0.0", "::"])

/** Formats an address for other members, replacing a wildcard host with `reachable`. */
export const formatAdvertised = (address: Address, reachable: string): string =>
  formatAddress(unspecified.has(address.host) ? { ...address, host: reachable } : address)

/** Starts serving on an inherited socket and advertises its address. Calling it again has no effect. */
export const take = Effect.fnUntraced(function*(descriptor: number, node: {
  readonly gateway: Pick<Gateway.Gateway, "takeAddress">
  readonly member: Pick<Membership["Service"], "updateMetadata">
  /** This node's advertised host. */
  readonly reachable: string
}): Effect.fn.Return<void, AddressNotTaken | TooLarge> {
  const { gateway, member, reachable } = node
  const address = yield* Effect.tryPromise({
    try: () => gateway.takeAddress(descriptor),
    catch: (error) => new AddressNotTaken({ message: SystemError.messageOf(error) })
  })
  yield* member.updateMetadata((meta) => NodeMetadata.update(meta, { http: formatAdvertised(address, reachable) }))
})
