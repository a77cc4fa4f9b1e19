/** Stores the cluster's machines in the catalog. A removed machine stays listed, so that saved logins can drop it.
 */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Manifest from "../../contract/Manifest.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { isActive } from "../../library/swim/Member.ts"
import { Machine } from "../api/MachineSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Kind from "../catalog/Kind.ts"

const kind = Kind.make({ name: "machine", schema: Machine })

/** A removed machine whose node has joined again is not listed, because the record no longer describes it. */
export const list: Effect.Effect<ReadonlyArray<Machine>, never, Catalog | ClusterManager> = Effect.gen(function*() {
  const { members } = yield* (yield* ClusterManager).view
  return (yield* (yield* Catalog).values(kind)).map(([, machine]) => machine)
    .filter(({ name, removed }) =>
      removed !== true || !members.some(({ id, status }) => id === name && isActive(status))
    )
    .sort((a, b) => a.name < b.name ? -1 : 1)
})

/** A node's name is not always a valid record name, so the record is named after its digest. */
export const put = Effect.fnUntraced(function*(machine: Machine) {
  const digest = yield* (yield* Digest.Digest).digestHex(Digest.sha256, new TextEncoder().encode(machine.name))
  return yield* (yield* Catalog).update(
    kind,
    Manifest.FunctionName.make(digest.slice(0, 32)),
    () => Result.succeed(machine)
  )
})

/** Marks a machine as removed. Does nothing if it is not listed. */
export const remove = Effect.fnUntraced(function*(name: string) {
  const machine = (yield* list).find((each) => each.name === name)
  if (machine !== undefined && machine.removed !== true) yield* put({ ...machine, removed: true })
})
