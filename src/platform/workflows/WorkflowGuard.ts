/** Stops a deploy, a rollback or a removal that would strand unfinished workflow executions. A function without a
 * transactional binding has none, so it neither loads `Stranding` nor reads the store. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Manifest } from "../../contract/Manifest.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import type { AdminError } from "../api/AdminError.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import type { Kv } from "../kv/Kv.ts"
import * as Lazy from "../lazy/Lazy.ts"
import type { Reason } from "./Stranding.ts"

type Check = Effect.Effect<void, AdminError, Catalog | Kv>

const withStranding = Lazy.fromImport(() => import("./Stranding.ts"))

/** Returns the live version, if it could have executions. */
const findLive = Effect.fnUntraced(function*(name: string) {
  const record = Option.getOrUndefined(yield* (yield* Catalog).describe(name))
  const live = record && CatalogState.liveOf(record)
  return live !== undefined && KvNames.hasTransactions(live) && KvNames.namespacesOf(live).length > 0 ? live : undefined
})

const checkNamespaces = Effect.fnUntraced(function*(name: string, explain: (namespace: string) => Reason | undefined) {
  const live = yield* findLive(name)
  if (live === undefined) return

  const lost = new Map<string, Reason>()
  for (const namespace of KvNames.namespacesOf(live)) {
    const reason = explain(namespace)
    if (reason !== undefined) lost.set(namespace, reason)
  }
  if (lost.size > 0) yield* withStranding((_) => _.checkNamespaces(live, lost))
})

export const checkRemovals = (names: ReadonlyArray<string>): Check =>
  Effect.forEach(
    names,
    (name) => checkNamespaces(name, () => ({ cause: "the function is removed", remedy: "Keep it, with its name," })),
    { concurrency: 16, discard: true }
  )

/** Checks a version's settings, before anything is started or changed. */
export const checkSettings = (next: KvNames.Version): Check =>
  checkNamespaces(next.name, (namespace) => {
    if (!KvNames.namespacesOf(next).includes(namespace)) {
      return { cause: `it would no longer bind ${namespace}`, remedy: "Keep that binding" }
    }
    return KvNames.hasTransactions(next)
      ? undefined
      : { cause: "it would have no transactions", remedy: `Leave out "transactions": false` }
  })

/** Checks a version's code. Call it between the startup check and publishing, while the check still holds its instance.
 * Unless the version `hasStarted`, only the record of an earlier start can let it pass. */
export const checkCode = (next: Manifest, { hasStarted }: { readonly hasStarted: boolean }): Check =>
  Effect.flatMap(
    findLive(next.name),
    (live) =>
      live === undefined || live.version === next.version
        ? Effect.void
        : withStranding((_) => _.checkHandlers(live, next, hasStarted))
  )
