/** Recognizes the settings that restrict access by their names, wherever a platform or a plugin puts them. */
import * as Config from "./Config.ts"
import type { Setting } from "./Setting.ts"

const restrictive =
  /mutual.?tls|^mtls|truststore|(?:allow|white|deny|block|black).?list|(?:allowed|source).?ip|ip.?(?:range|filter|restrict)|web.?acl|^waf|basic.?auth|^(?:resource|access)policy$|^mitigate$|^middleware/i

/** The path of a list of CORS origins, which limits the pages that can read a response, and not the callers. */
const corsList = /cors[._-]?(?:(?:origin|domain)s?[._-]?)?(?:allow|white).?list/gi

/** The path of a policy that is attached to an API. Buckets, queues and roles have policies too. */
const apiPolicy = /(?:^|(?:api|gateway|domain).*\.)policy(?:\.|$)/i

const isRestrictive = (keys: ReadonlyArray<string | number>): boolean => {
  const path = keys.join(".").replace(corsList, "cors")
  return apiPolicy.test(path) || path.split(".").some((key) => restrictive.test(key))
}

/** Names the first value in `settings` that may restrict access. */
export const restrictionIn = (settings: ReadonlyArray<Setting>): string | undefined => {
  const [found] = settings.values().flatMap(({ keys: { length }, leaves }) =>
    leaves.filter(({ keys, raw }) =>
      Config.isSet(raw) && raw !== "AWS::NoValue" && isRestrictive(keys.slice(length - 1))
    )
  )
  return found && `${found.path} in ${found.file} may restrict access`
}

/** Whether a plugin's name suggests an access check. Auth0's name does not, because its plugins manage the account. */
export const isGuard = (plugin: string): boolean =>
  /auth(?!0|ors?\b)|waf|password/i.test(plugin) || restrictive.test(plugin)
