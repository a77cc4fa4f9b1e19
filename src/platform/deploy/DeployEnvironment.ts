/** Carries variables from one version to the next: those of `shoal env` in a deploy, and all of them in an update. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as DefaultEnv from "../../contract/DefaultEnv.ts"
import * as Manifest from "../../contract/Manifest.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import { badRequest } from "../api/AdminError.ts"
import { Catalog, type Deployment, type Stamp } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as FeatureCheck from "../catalog/FeatureCheck.ts"

export type Deploy = Omit<Deployment, "bundle"> & { readonly over?: Stamp }
type Variables = Pick<Deploy, "env" | "options">

export const namesOf = ({ env, options }: Variables): ReadonlyArray<string> =>
  Object.keys({ ...env, ...options?.secrets })

/** Carries over the variables and secret references of `previous`, unless `deploy` sets a variable or a secret
 * reference with the same name, or the name is in `unset`. */
export const merge = <D extends Deploy>(deploy: D, previous: Variables, unset: ReadonlyArray<string> = []): D => {
  const replaced = [...namesOf(deploy), ...unset]
  const kept = select(previous, (name) => !replaced.includes(name))
  const secrets = { ...kept.secrets, ...deploy.options?.secrets }
  const env = { ...kept.env, ...deploy.env }
  return { ...deploy, env, ...(Record.isEmptyRecord(secrets) ? {} : { options: { ...deploy.options, secrets } }) }
}

export const findPrevious = Effect.fnUntraced(function*({ alias = Manifest.live, name }: Deploy) {
  const record = Option.getOrUndefined(yield* (yield* Catalog).describe(name))
  const version = record && CatalogState.current(record, alias)?.version
  return record?.versions.find(({ manifest }) => manifest.version === version)?.manifest
})

/** Marks the variables among `names` as kept, and no others. */
export const withKept = <D extends Deploy>(deploy: D, names: ReadonlyArray<string>): D => {
  const { keptEnv: _, ...options } = deploy.options ?? {}
  const keptEnv = namesOf(deploy).filter((name) => names.includes(name)).sort()
  return { ...deploy, options: keptEnv.length === 0 ? options : { ...options, keptEnv } }
}

const select = ({ env = {}, options }: Variables, isWanted: (name: string) => boolean) => ({
  env: Record.filter(env, (_, name) => isWanted(name)),
  secrets: Record.filter(options?.secrets ?? {}, (_, name) => isWanted(name))
})

/** Adds the previous version's kept variables, which take precedence. An update has the variables that it needs.
 * Reads the local catalog, so refresh it first. */
export const resolve = Effect.fnUntraced(function*<D extends Deploy>(deploy: D) {
  const previous: Variables = (deploy.over === undefined ? yield* findPrevious(deploy) : undefined) ?? {}
  const names = previous.options?.keptEnv ?? []
  let request = deploy
  const ignored = namesOf(deploy).filter((name) =>
    names.includes(name) &&
    (deploy.env?.[name] !== previous.env?.[name] ||
      deploy.options?.secrets?.[name] !== previous.options?.secrets?.[name])
  )
  if (names.length > 0) {
    const { env, secrets } = select(previous, (name) => names.includes(name))
    const { secrets: _, ...options } = request.options ?? {}
    const kept = { ...request, env, options: Record.isEmptyRecord(secrets) ? options : { ...options, secrets } }
    request = withKept(merge(kept, request), names)
  }
  if (!Schema.is(Manifest.Environment)(request.env ?? {})) {
    return yield* badRequest("the existing and new variables exceed the limit of 64 variables or 16,384 characters")
  }
  const warning = `this deploy did not change ${ignored.join(", ")}, because \`shoal env\` takes precedence. ` +
    `Use \`shoal env set ${deploy.name}\` or \`shoal env unset ${deploy.name}\``
  return { request, warnings: ignored.length === 0 ? [] : [warning] }
})

/** A node of 0.11.0 does not set the default variables, so a public function stores them while one may run it. */
export const withDefaults = Effect.fnUntraced(function*({ env }: Deploy) {
  if (yield* Effect.isSuccess(FeatureCheck.ensure(FeatureLevel.v10, "default variables"))) return env
  const extended = { ...DefaultEnv.variables, ...env }
  return Schema.is(Manifest.Environment)(extended) ? extended : env
})

export const list = Effect.fnUntraced(function*(functionName: string) {
  const catalog = yield* Catalog
  yield* catalog.refresh
  const { env, options: { keptEnv = [], secrets = {} } = {} } = yield* catalog.resolve(functionName, undefined)
  return [
    ...Object.entries(env).map(([name, value]) => ({ name, value })),
    ...Object.entries(secrets).map(([name, secret]) => ({ name, secret }))
  ].map((each) => ({ ...each, kept: keptEnv.includes(each.name) })).sort((a, b) => a.name < b.name ? -1 : 1)
})
