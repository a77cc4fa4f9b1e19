/** The service for access tokens. `TokenStore` implements it, and is loaded on first use. */
import * as Context from "effect/Context"
import type * as Layer from "effect/Layer"
import * as Lazy from "../lazy/Lazy.ts"
import type * as TokenStore from "./TokenStore.ts"

export class Tokens extends Context.Service<Tokens, TokenStore.TokenStore>()("shoal/tokens/Tokens") {}

const withTokenStore = Lazy.fromImport(() => import("./TokenStore.ts"))

/** `TokenRecord.kind` must be registered with the catalog. */
export const layer: Layer.Layer<Tokens, never, TokenStore.Dependencies> = Lazy.layer(
  Tokens,
  withTokenStore((_) => _.make),
  (use) => ({
    create: (...args) => use((_) => _.create(...args)),
    list: use((_) => _.list),
    revoke: (...args) => use((_) => _.revoke(...args)),
    restore: (...args) => use((_) => _.restore(...args))
  })
)
