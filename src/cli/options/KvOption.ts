/** Reads key-value bindings from `--kv` and `function.json`. */
import * as Effect from "effect/Effect"
import { KvBindings } from "../../contract/options/KvBindings.ts"
import type * as KvNames from "../../contract/protocol/KvNames.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import type { UsageError } from "../Failure.ts"
import * as DeployOption from "./DeployOption.ts"
import type * as OptionFlags from "./OptionFlags.ts"

/** Prefers the list, which can name only private namespaces. */
export const toField = (bindings: KvNames.Bindings): FunctionJson.Decoded["kv"] =>
  Object.values(bindings).every((to) => to === true) ? Object.keys(bindings) : bindings

const parseFlag = (text: string): readonly [string, string | true] => {
  const at = text.indexOf("=")
  return at === -1 ? [text, true] : [text.slice(0, at), text.slice(at + 1)]
}

export const resolve = (
  flags: OptionFlags.Values,
  file: FunctionJson.Decoded
): Effect.Effect<{ readonly kv?: KvNames.Bindings }, UsageError> => {
  const bindings = { ...FunctionJson.bindingsOf(file.kv), ...Object.fromEntries(flags.kv?.map(parseFlag) ?? []) }
  return Object.keys(bindings).length === 0
    ? Effect.succeed({})
    : Effect.map(DeployOption.decodeFlag("kv", KvBindings, bindings), (kv) => ({ kv }))
}
