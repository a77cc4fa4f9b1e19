/** Deploys projects through the admin API of a simulated cluster. A function's code is any text. */
import * as Effect from "effect/Effect"
import { hash } from "node:crypto"
import type { Grant } from "../../../src/contract/protocol/Grant.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import * as Domains from "../../../src/platform/domains/Domains.ts"
import * as AdminWorld from "../admin/AdminWorld.ts"

export type Functions = Readonly<
  Record<string, string | { readonly code: string; readonly [setting: string]: unknown }>
>

interface Options {
  readonly project?: string
  readonly grant?: Grant
  readonly at?: string
  readonly [field: string]: unknown
}

export const make = (overrides: AdminWorld.Overrides = {}) => {
  const world = AdminWorld.started(undefined, overrides)
  const { ask, cluster, send } = world
  const codes = new Map<string, string>()
  const digestOf = (code: string): string => {
    codes.set(hash("sha256", code), code)
    return hash("sha256", code)
  }

  const deploying = Effect.fnUntraced(
    function*(declared: Functions, { at = "b", grant, project = "shop", ...more }: Options = {}) {
      const functions: Array<object> = []
      for (const [name, value] of Object.entries(declared)) {
        const { code, ...settings } = typeof value === "string" ? { code: value } : value
        yield* Effect.orDie(cluster.partsOf(at).bundles.put(Buffer.from(code)))
        functions.push({ name, bundle: digestOf(code), size: code.length, ...settings })
      }
      return yield* send(at, "POST", `/system/projects/${project}/deploy`, { functions, ...more }, grant)
    }
  )

  const live = (name: string) => cluster.get(cluster.catalog("b").resolve(name, undefined))

  return {
    ...world,
    deploying,
    deploy: (declared: Functions, options?: Options) => cluster.get(deploying(declared, options)),
    deployAlone: (service: string, code: string, more: object = {}, grant?: Grant) => {
      digestOf(code)
      return ask("b", "POST", "/system/functions", { service, bundle: btoa(code), ...more }, grant)
    },
    rollback: (body: object = {}, grant?: Grant) => ask("b", "POST", "/system/projects/shop/rollback", body, grant),
    /** Sets or unsets variables, as `shoal env` does. */
    setEnv: (name: string, variables: Record<string, string | undefined>) => {
      const unset = Object.keys(variables).filter((each) => variables[each] === undefined)
      return ask("b", "POST", `/system/functions/${name}/update`, { env: variables, unset, persist: true })
    },
    live,
    variables: (name: string) => live(name).env,
    /** Maps each function to its live code, and each domain to its function. */
    state: (): Readonly<Record<string, string | undefined>> => {
      const catalog = cluster.catalog("c")
      const records = cluster.get(Effect.andThen(catalog.refresh, catalog.list))
      return Object.fromEntries([
        ...records.map((record) => [record.name, codes.get(CatalogState.liveOf(record)?.bundle ?? "")]),
        ...cluster.get(Effect.provideService(Domains.list, Catalog, catalog)).map((
          each
        ) => [each.domain, each.function])
      ])
    },
    digest: (at = "a") => CatalogState.digest(cluster.partsOf(at).recordStore.state)
  }
}
