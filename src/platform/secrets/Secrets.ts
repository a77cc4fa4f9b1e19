/** The service for function secrets. `SecretStore` implements it, and is loaded on first use. */
import * as Context from "effect/Context"
import type * as Layer from "effect/Layer"
import * as Lazy from "../lazy/Lazy.ts"
import type * as SecretStore from "./SecretStore.ts"

export class Secrets extends Context.Service<Secrets, SecretStore.SecretStore>()("shoal/secrets/Secrets") {}

const withSecretStore = Lazy.fromImport(() => import("./SecretStore.ts"))

/** `SecretRecord.kind` must be registered with the catalog. */
export const layer: Layer.Layer<Secrets, never, SecretStore.Dependencies> = Lazy.layer(
  Secrets,
  withSecretStore((_) => _.make),
  (use) => ({
    set: (...args) => use((_) => _.set(...args)),
    remove: (...args) => use((_) => _.remove(...args)),
    list: use((_) => _.list),
    require: (...args) => use((_) => _.require(...args))
  })
)
