/** Reports domains that two functions claimed during a partition, whose function no longer exists, or that the admin domain hides. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Catalog } from "../../catalog/Catalog.ts"
import * as AdminDomain from "../../domains/AdminDomain.ts"
import * as Domains from "../../domains/Domains.ts"
import * as Check from "./Check.ts"

const check = "domains"

/** Returns nothing if the cluster has no domains. */
export const examine: Effect.Effect<Check.Results, never, AdminDomain.AdminDomain | Catalog> = Effect.gen(function*() {
  const catalog = yield* Catalog
  const domains = yield* Domains.list
  const problems: Array<Check.Problem> = []
  for (const { conflicts, domain, function: name } of domains) {
    const report = (message: string, remedy: string) => problems.push(Check.failure(check, domain, message, remedy))
    const [hidden] = yield* AdminDomain.warnings(name, [domain])
    if (Option.isNone(yield* catalog.describe(name))) {
      report(
        `${domain} points to ${name}, which is not deployed`,
        `Deploy ${name} again, or run \`shoal domains remove '${domain}'\`.`
      )
    } else if (hidden !== undefined) {
      report(hidden, `Run \`shoal domains remove '${domain}'\`, or choose another --admin-domain.`)
    } else if (conflicts.length > 0) {
      report(
        `${domain} routes to ${name}, but ${conflicts.join(", ")} also claimed it during a partition`,
        `Choose its owner with \`shoal domains add '${domain}' FUNCTION --force\`.`
      )
    }
  }
  return domains.length === 0 ? [] : Check.orPass(problems, check, "every domain points to a function")
})
