/** Reports secrets that are missing or cannot be decrypted. */
import type { Listed } from "../../secrets/SecretSchemas.ts"
import * as Check from "./Check.ts"

const check = "secrets"

const describe = ({ name, status, usedBy }: Listed): Check.Problem =>
  status === "missing"
    ? Check.failure(
      check,
      name,
      `${name} is not set, but ${usedBy[0]} requires it`,
      `Run \`shoal secret set ${name}\`.`
    )
    : Check.failure(
      check,
      name,
      `${name} cannot be decrypted with this node's keys`,
      `Run \`shoal secret set ${name}\`, or add the key that encrypted it with \`shoal key install\`.`
    )

/** Returns nothing if the cluster does not use secrets. */
export const examine = (secrets: ReadonlyArray<Listed>): Check.Results => {
  const problems = secrets.filter(({ status }) => status !== "set").map(describe)
  return secrets.length === 0 ? [] : Check.orPass(problems, check, "all secrets are set and readable")
}
