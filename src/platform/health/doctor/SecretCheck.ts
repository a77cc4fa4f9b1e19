/** Reports secrets that are missing or cannot be decrypted. */
import type * as Schemas from "../../api/Schemas.ts"
import type { Listed } from "../../secrets/SecretSchemas.ts"

const check = "secrets"
const maxListed = 3

const describe = ({ name, status, usedBy }: Listed): string =>
  status === "missing"
    ? `${name} is not set, but ${usedBy[0]} requires it`
    : `${name} cannot be decrypted with this node's keys`

/** Returns no finding if the cluster does not use secrets. */
export const examine = (secrets: ReadonlyArray<Listed>): ReadonlyArray<Schemas.Finding> => {
  if (secrets.length === 0) return []
  const broken = secrets.filter(({ status }) => status !== "set")
  const [first] = broken
  if (first === undefined) return [{ check, isWell: true, text: "all secrets are set and readable", remedy: null }]
  const more = broken.length > maxListed ? [`and ${broken.length - maxListed} more`] : []
  const alternative = first.status === "missing" ? "" : ", or add the key that encrypted it with `shoal key install`"
  const text = [...broken.slice(0, maxListed).map(describe), ...more].join("; ")
  return [{ check, isWell: false, text, remedy: `Run \`shoal secret set ${first.name}\`${alternative}.` }]
}
