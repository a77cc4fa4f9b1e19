/** Applies one of the `environments` in `function.json` to the file's other fields. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as SettingChanges from "../deploy/SettingChanges.ts"
import * as FunctionJson from "./FunctionJson.ts"

type Fields = FunctionJson.Decoded

export interface Selection {
  readonly fields: Fields
  readonly notices: ReadonlyArray<string>
}

const isName = Schema.is(Manifest.FunctionName)

/** Names the variables that the fields set. */
const variablesOf = ({ env = {}, secrets = [] }: Fields): ReadonlyArray<string> => [
  ...Object.keys(env),
  ...secrets.map((reference) => reference.replace(/=@.*/s, ""))
]

const secretsOf = ({ secrets = [] }: Fields): ReadonlyArray<string> =>
  secrets.map((reference) => reference.replace(/^.*=@/s, ""))

/** Returns the fields for an environment, or the reason why it cannot be used.
 *
 * An environment never inherits the fields that tie a function to its users and its data. */
export const select = (
  base: Fields,
  all: ReadonlyMap<string, Fields>,
  name: string | undefined
): Selection | string => {
  if (name === undefined) return { fields: base, notices: [] }
  const own = all.get(name)
  if (own === undefined) {
    const known = all.size === 0 ? `add "environments": { "${name}": {} }` : `expected ${[...all.keys()].join(" or ")}`
    return `has no environment "${name}": ${known}`
  }
  if (own.name === undefined && !/^[a-z0-9]+(?:-[a-z0-9]+)*$/.test(name)) {
    return `the environment "${name}" needs a "name", or a name of lowercase letters, digits and hyphens`
  }
  const { domains: _, env: __, envFile, name: baseName, secrets: ___, ...shared } = base
  const limits = SettingChanges.merge(shared.limits ?? {}, own.limits ?? {})
  const derived = own.name ?? (baseName && `${baseName}-${name}`)
  if (derived !== undefined && !isName(derived)) return `the environment "${name}" needs a shorter "name"`
  const stores = (["kv", "sql"] as const).filter((field) => own[field] === undefined).map((field) => {
    const inherited = FunctionJson.bindingsOf(base[field])
    const unshared = Object.keys(inherited).filter((binding) => !KvNames.isPrivate(inherited[binding] ?? true))
    const bindings = { ...inherited, ...Object.fromEntries(unshared.map((binding) => [binding, true] as const)) }
    return { field, unshared, bindings }
  }).filter(({ unshared }) => unshared.length > 0)
  const group = `${base.group}-${name}`
  const fields: Fields = {
    ...shared,
    ...base.group !== undefined && { group: isName(group) ? group : derived },
    ...Object.fromEntries(stores.map(({ bindings, field }) => [field, bindings])),
    ...own,
    name: derived,
    limits
  }
  const others = [base, ...all.values()].filter((each) => each !== own && (each.name ?? "") !== fields.name)
  const missing = own.envFile === undefined ? variablesOf(base).filter((each) => !variablesOf(own).includes(each)) : []
  const reused = secretsOf(own).filter((secret) => others.some((each) => secretsOf(each).includes(secret)))
  const unset = [...missing, ...own.envFile === undefined ? [envFile ?? []].flat() : []]
  const reusedNames = reused.join(", ")
  const notices = [
    unset.length > 0 &&
    `the ${name} environment does not inherit ${unset.join(", ")}. Set "env", "envFile" or "secrets" in it`,
    ...stores.map(({ field, unshared }) =>
      `the ${name} environment gets a private ${field === "kv" ? "namespace" : "database"} for ${
        unshared.join(", ")
      }. ` +
      `To share one, set "${field}" in it`
    ),
    reused.length > 0 &&
    `the ${name} environment shares the secret ${reusedNames} with another. To give it its own, use VARIABLE=@NAME`
  ]
  return { fields, notices: notices.filter((notice) => notice !== false) }
}

/** Warns if `--name` makes a second function with the domains or secrets of the first. */
export const checkRename = ({ domains = [], name, secrets = [] }: Fields, flag: string | undefined) =>
  name === undefined || flag === undefined || flag === name || domains.length + secrets.length === 0 ? [] : [
    `${flag} gets the domains and secrets that function.json lists for ${name}. ` +
    `For a separate copy, add it to "environments" there, and pass --environment in place of --name`
  ]
