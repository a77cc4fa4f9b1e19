/** Compares a deploy with the previous version. Variables that the deploy omits are either carried over or reported in
 * a warning, and so is every setting that it removes or resets. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import { Catalog, type Deployment } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Manifest from "../functions/Manifest.ts"
import { badRequest } from "./AdminError.ts"
import * as SettingChanges from "./SettingChanges.ts"

type Deploy = Omit<Deployment, "bundle"> & { readonly keepEnv?: boolean; readonly isEmbedded?: boolean }
type Variables = Pick<Deploy, "env" | "options">

export const namesOf = ({ env, options }: Variables): ReadonlyArray<string> =>
  Object.keys({ ...env, ...options?.secrets })

/** Carries over the variables and secret references of `previous`, unless `deploy` sets a variable or a secret
 * reference with the same name, or the name is in `unset`. */
export const merge = <D extends Deploy>(deploy: D, previous: Variables, unset: ReadonlyArray<string> = []): D => {
  const replaced = [...namesOf(deploy), ...unset]
  const kept = (values: Readonly<Record<string, string>> = {}) =>
    Record.filter(values, (_, name) => !replaced.includes(name))
  const secrets = { ...kept(previous.options?.secrets), ...deploy.options?.secrets }
  const env = { ...kept(previous.env), ...deploy.env }
  return { ...deploy, env, ...(Record.isEmptyRecord(secrets) ? {} : { options: { ...deploy.options, secrets } }) }
}

const findPrevious = Effect.fnUntraced(function*({ alias = Manifest.live, name }: Deploy) {
  const record = Option.getOrUndefined(yield* (yield* Catalog).describe(name))
  const version = record && CatalogState.current(record, alias)?.version
  return record?.versions.find(({ manifest }) => manifest.version === version)?.manifest
})

/** Merges the previous version's variables into the deploy if `keepEnv` is set. */
export const resolve = Effect.fnUntraced(function*<D extends Deploy>(deploy: D) {
  const payload = deploy.keepEnv === true ? merge(deploy, (yield* findPrevious(deploy)) ?? {}) : deploy
  if (deploy.isEmbedded === true || Schema.is(Manifest.Environment)(payload.env ?? {})) return payload
  return yield* badRequest("the existing and new variables exceed the limit of 64 variables or 16,384 characters")
})

/** Warns about the variables and settings that a version drops. Call this just before publishing, so that it also
 * covers changes that were made while the version was being checked. */
export const lost = Effect.fnUntraced(function*(deploy: Deploy, manifest: Manifest.Manifest) {
  const previous = yield* findPrevious(deploy)
  if (previous === undefined) return []
  const { name } = manifest
  const names = namesOf(previous).filter((variable) => !namesOf(manifest).includes(variable)).sort()
  const settings = SettingChanges.lost(previous, manifest)
  const undo = `If that was a mistake, run \`shoal rollback ${name}\``
  return [
    names.length > 0 &&
    `this deploy removed ${names.join(", ")} from the environment of ${name}. ${undo} and deploy again with --keep-env`,
    settings.length > 0 &&
    `this deploy removed or reset these settings of ${name}: ${settings.join("; ")}. ${undo}. ` +
      "To change one setting and keep the others, use `shoal update`"
  ].filter((warning) => warning !== false)
})
