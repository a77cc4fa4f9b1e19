/** Compares a deploy's environment variables with those of the previous version. Variables that the deploy omits are
 * either carried over or reported in a warning. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Manifest from "../functions/Manifest.ts"
import { badRequest } from "./AdminError.ts"
import type * as Schemas from "./Schemas.ts"

type Deploy = typeof Schemas.Deploy.Type
type Variables = Pick<Deploy, "env" | "options">

const namesOf = ({ env, options }: Variables): ReadonlyArray<string> => Object.keys({ ...env, ...options?.secrets })

/** Carries over the variables and secret references of `previous`, unless `deploy` sets a variable or a secret
 * reference with the same name. */
const merge = (deploy: Deploy, previous: Variables): Deploy => {
  const replaced = namesOf(deploy)
  const kept = (values: Readonly<Record<string, string>> = {}) =>
    Record.filter(values, (_, name) => !replaced.includes(name))
  const secrets = { ...kept(previous.options?.secrets), ...deploy.options?.secrets }
  const env = { ...kept(previous.env), ...deploy.env }
  return { ...deploy, env, ...(Record.isEmptyRecord(secrets) ? {} : { options: { ...deploy.options, secrets } }) }
}

/** Returns the deploy as `payload`, with the previous version's variables merged in if `keepEnv` is set. Also returns
 * `lost`, a function that warns about any variables that the new version has dropped. */
export const resolve = Effect.fnUntraced(function*(deploy: Deploy) {
  const record = Option.getOrUndefined(yield* (yield* Catalog).describe(deploy.service))
  const version = record && CatalogState.current(record, deploy.alias ?? Manifest.live)?.version
  const previous: Variables = record?.versions.find(({ manifest }) => manifest.version === version)?.manifest ?? {}
  const payload = deploy.keepEnv === true ? merge(deploy, previous) : deploy
  if (!Schema.is(Manifest.Environment)(payload.env ?? {})) {
    return yield* badRequest(
      "with --keep-env, the existing and new variables exceed the limit of 64 variables or 16,384 characters"
    )
  }
  const lost = (manifest: Manifest.Manifest): ReadonlyArray<string> => {
    const names = namesOf(previous).filter((name) => !namesOf(manifest).includes(name)).sort()
    return names.length === 0 ? [] : [
      `this deploy removed ${names.join(", ")} from the environment of ${deploy.service}. If that was a mistake, ` +
      `run \`shoal rollback ${deploy.service}\` and deploy again with --keep-env`
    ]
  }
  return { payload, lost }
})
