/** The admin routes that show, start and stop off-site backups. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { Handlers } from "../api/AdminRouter.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as OffsiteRecord from "./OffsiteRecord.ts"
import { change, lineage, off, status } from "./OffsiteState.ts"

/** The routes that open a destination are in `OffsiteSetup`, which is loaded on first use. */
export const handlers = {
  "offsite.status": () => Catalog.use(({ refresh }) => Effect.andThen(refresh, status)),
  "offsite.lineage": () => Catalog.use(({ refresh }) => Effect.andThen(refresh, lineage)),
  "offsite.restored": ({ payload }) =>
    Catalog.use(({ update }) =>
      Effect.as(update(OffsiteRecord.restored, OffsiteRecord.name, () => Result.succeed(payload)), payload)
    ),
  "offsite.disable": () => change(() => null),
  "offsite.run": () => Effect.filterOrFail(change((plan) => plan), ({ plan }) => plan !== null, off)
} satisfies Handlers<Catalog | ClusterManager>
