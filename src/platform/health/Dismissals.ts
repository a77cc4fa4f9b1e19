/** Stores the nodes that an operator has removed with `shoal leave` or `shoal forget`, so that they are not missed.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Kind from "../catalog/Kind.ts"

const kept = 100

const kind = Kind.make({
  name: "dismissals",
  schema: Schema.Array(Schema.Struct({ id: Schema.String, bootId: Schema.Finite }))
})
const name = Manifest.FunctionName.make("cluster")

export const list = Catalog.use(({ value }) => Effect.map(value(kind, name), Option.getOrElse(() => [])))

/** Logs a failure, which only leaves a warning in `shoal doctor`. */
export const add = Effect.fnUntraced(function*(id: string) {
  const member = (yield* (yield* ClusterManager).view).members.find((each) => each.id === id)
  if (member?.meta === undefined) return
  const dismissal = { id, bootId: member.bootId }
  yield* (yield* Catalog).update(kind, name, (all = []) => Result.succeed([...all, dismissal].slice(-kept))).pipe(
    Effect.timeout("2 seconds"),
    Effect.catch(({ message: cause }) =>
      Effect.annotateLogs(Effect.logInfo("could not record that a node was removed on purpose"), { node: id, cause })
    )
  )
})
