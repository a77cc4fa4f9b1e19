/** Reports domains that two functions claimed during a partition, whose function no longer exists, or that the admin domain hides. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Schemas from "../../api/Schemas.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import * as AdminDomain from "../../domains/AdminDomain.ts"
import * as Domains from "../../domains/Domains.ts"

const check = "domains"

/** Produces no finding if the cluster has no domains. */
export const examine: Effect.Effect<ReadonlyArray<Schemas.Finding>, never, AdminDomain.AdminDomain | Catalog> = Effect
  .gen(function*() {
    const catalog = yield* Catalog
    const domains = yield* Domains.list
    for (const { conflicts, domain, function: name } of domains) {
      if (Option.isNone(yield* catalog.describe(name))) {
        const remedy = `Deploy ${name} again, or run \`shoal domains remove '${domain}'\`.`
        return [{ check, isWell: false, text: `${domain} points to ${name}, which is not deployed`, remedy }]
      }
      const [hidden] = yield* AdminDomain.warnings(name, [domain])
      if (hidden !== undefined) {
        const remedy = `Run \`shoal domains remove '${domain}'\`, or choose another --admin-domain.`
        return [{ check, isWell: false, text: hidden, remedy }]
      }
      if (conflicts.length > 0) {
        const text = `${domain} routes to ${name}, but ${conflicts.join(", ")} also claimed it during a partition`
        const remedy = `Choose its owner with \`shoal domains add '${domain}' FUNCTION --force\`.`
        return [{ check, isWell: false, text, remedy }]
      }
    }
    return domains.length === 0
      ? []
      : [{ check, isWell: true, text: "every domain points to a function", remedy: null }]
  })
