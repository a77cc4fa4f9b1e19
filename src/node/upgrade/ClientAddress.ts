/** The address at which clients reach a node, as it passes from the node of one release to that of the next on the same machine.
 *
 * Boundary: the sockets are the gateway's. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as NodeMetadata from "../../cluster/NodeMetadata.ts"
import type * as Gateway from "../../gateway/Gateway.ts"
import type { Membership, TooLarge } from "../../membership/Membership.ts"
import { formatAddress } from "../../membership/Transport.ts"
import type { Address } from "../../swim/Member.ts"

/** The socket that was handed over cannot be used; `message` says why. Fault: the process that started this one. State: the node serves
 * at its own address. Retry: no use. */
export class AddressNotTaken extends Schema.TaggedError<AddressNotTaken>()("AddressNotTaken", {
  message: Schema.String
}) {}

const unspecified = new Set(["0.0.0.0", "::"])

/** How others are told of an address: where it stands for all of the machine, by the one under which they know its gossip. */
export const told = (address: Address, reachable: string): string =>
  formatAddress(unspecified.has(address.host) ? { ...address, host: reachable } : address)

/** Serves clients at the address of the socket with this descriptor too, and announces it to all members. Again: nothing. */
export const take = Effect.fnUntraced(function*(descriptor: number, node: {
  readonly gateway: Pick<Gateway.Gateway, "takeAddress">
  readonly member: Pick<Membership["Service"], "updateMetadata">
  /** The host under which others know this node. */
  readonly reachable: string
}): Effect.fn.Return<void, AddressNotTaken | TooLarge> {
  const { gateway, member, reachable } = node
  const address = yield* Effect.tryPromise({
    try: () => gateway.takeAddress(descriptor),
    catch: (error) => new AddressNotTaken({ message: error instanceof Error ? error.message : String(error) })
  })
  yield* member.updateMetadata((meta) => NodeMetadata.changed(meta, { http: told(address, reachable) }))
})
