/** Reads key-value bindings and databases from `--kv` and `function.json`. */
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import { KvBindings } from "../../contract/options/KvBindings.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import type { UsageError } from "../Failure.ts"
import * as DeployOption from "./DeployOption.ts"
import type * as OptionFlags from "./OptionFlags.ts"

/** Prefers the list, which can name only private namespaces. */
const toField = (bindings: KvNames.Bindings): FunctionJson.Decoded["kv"] =>
  Object.values(bindings).every((to) => to === true) ? Object.keys(bindings) : bindings

/** Undoes `FunctionJson.storesOf`. */
export const toFields = (bindings: KvNames.Bindings): Pick<FunctionJson.Decoded, "kv" | "sql"> => {
  const kv = Record.filter(bindings, (to) => !KvNames.isDatabase(to))
  const sql = Record.map(
    Record.filter(bindings, KvNames.isDatabase),
    (to, binding) => to === KvNames.toDatabase(true, binding) || KvNames.fromDatabase(String(to))
  )
  return { ...!Record.isEmptyRecord(kv) && { kv: toField(kv) }, ...!Record.isEmptyRecord(sql) && { sql: toField(sql) } }
}

const parseFlag = (text: string): readonly [string, string | true] => {
  const at = text.indexOf("=")
  return at === -1 ? [text, true] : [text.slice(0, at), text.slice(at + 1)]
}

export const resolve = (
  flags: OptionFlags.Values,
  file: FunctionJson.Decoded
): Effect.Effect<{ readonly kv?: KvNames.Bindings }, UsageError> => {
  const bindings = { ...FunctionJson.storesOf(file), ...Object.fromEntries(flags.kv?.map(parseFlag) ?? []) }
  return Object.keys(bindings).length === 0
    ? Effect.succeed({})
    : Effect.map(DeployOption.decodeFlag("kv", KvBindings, bindings), (kv) => ({ kv }))
}
