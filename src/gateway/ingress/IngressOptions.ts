/** Reads a version's ingress options. PURE. */
import type { Ingress } from "../../functions/options/Ingress.ts"
import type * as Link from "../../functions/protocol/Link.ts"

export const optionsOf = (manifest: Link.Version & { readonly options?: Ingress }): Ingress | undefined =>
  manifest.options
