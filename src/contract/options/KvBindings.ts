/** A version's key-value bindings. The data belongs to the namespaces, and outlives the version. PURE. */
import * as Schema from "effect/Schema"
import * as KvNames from "../protocol/KvNames.ts"
import { isName, nameRule } from "./Secrets.ts"

const maxBindings = 32

/** See `KvNames.Bindings`. */
export const KvBindings = Schema.Record(Schema.String, Schema.Union([Schema.String, Schema.Literal(true)])).check(
  Schema.makeFilter((bindings: KvNames.Bindings) => {
    const names = Object.keys(bindings)
    if (names.length === 0 || names.length > maxBindings) return `expected 1 to ${maxBindings} bindings`
    if (!names.every(isName)) return `expected binding names of ${nameRule}`
    if (names.some((name) => name.startsWith("SHOAL_"))) return "expected binding names that do not start with SHOAL_"
    const isValid = Object.values(bindings).every((to) =>
      KvNames.isPrivate(to) || KvNames.isShared(KvNames.fromDatabase(String(to)))
    )
    return isValid
      ? undefined
      : `expected namespace names of ${KvNames.sharedRule}, or "./NAME" for the private namespace of this function's binding NAME`
  })
)
