/** Keeps a copy of a node's data directory, such as a cloned machine's, from taking that node's name and volumes.
 *
 * The directory records the address at which its node last ran. If the node loses a name conflict to a member at that
 * very address, the directory is a copy of that member's. It is then marked, because a restart would otherwise win the
 * name as soon as the original is rebooted. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { Store } from "../../library/cluster/Store.ts"
import { Membership } from "../../library/membership/Membership.ts"
import { formatAddress } from "../../library/membership/Transport.ts"

const addressPath = "last-address"
const markPath = "copy-of"
/** A new address is recorded once any conflict would have shown. */
const settleTime = "2 minutes"

/** The data directory is a copy of a running member's. The node has not joined the cluster. */
export class Cloned extends Schema.TaggedError<Cloned>()("Cloned", { message: Schema.String }) {}

const read = (path: string) =>
  Store.use((store) => Effect.map(store.read(path), (_) => new TextDecoder().decode(Option.getOrUndefined(_))))

const write = (path: string, text: string) =>
  Effect.ignore(Store.use((store) => store.replace(path, new TextEncoder().encode(text))), { log: "Warn" })

/** Fails if the directory has been marked as a copy of the node `name`. */
export const check = Effect.fnUntraced(function*(name: string) {
  const [original, address] = (yield* read(markPath)).split(" ")
  if (original !== name) return
  return yield* new Cloned({
    message: `this data directory is a copy of that of ${name} at ${address}, so its volumes are out of date. To add ` +
      `this machine, start it with another name and an empty data directory. If it really is to replace ${name}, ` +
      `delete ${(yield* Store).location(markPath)}`
  })
})

export const layer = Layer.effectDiscard(Effect.gen(function*() {
  const { conflict, self } = yield* Membership
  const { address, id } = yield* self
  const last = yield* read(addressPath)
  const own = `${id} ${formatAddress(address)}`
  if (own === last) return
  if (!last.startsWith(`${id} `)) return yield* write(addressPath, own)
  // A conflict also stops the node, which must not interrupt the write.
  yield* Effect.interruptible(Effect.timeoutOption(conflict, settleTime)).pipe(
    Effect.matchEffect({
      onSuccess: () => write(addressPath, own),
      onFailure: (winner) => last === `${id} ${winner.address}` ? write(markPath, last) : Effect.void
    }),
    Effect.uninterruptible,
    Effect.forkScoped({ startImmediately: true })
  )
}))
