/** The access token that the current request uses. Deploys and rollbacks record it in the alias history. */
import * as Context from "effect/Context"
import type * as Aliases from "./Aliases.ts"

export const Author: Context.Reference<Aliases.Token | undefined> = Context.Reference<Aliases.Token | undefined>(
  "shoal/catalog/Author",
  { defaultValue: () => undefined }
)
