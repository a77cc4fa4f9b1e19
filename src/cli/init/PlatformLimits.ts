/** Translates the limits that a platform gives a function without being asked, and checks a translation against Shoal's. */
import * as Result from "effect/Result"
import { type Codec, decodeUnknownResult } from "effect/Schema"
import type * as Platforms from "../../bundler/Platforms.ts"
import * as Routing from "../../bundler/Routing.ts"
import * as Manifest from "../../contract/Manifest.ts"
import { KvBindings } from "../../contract/options/KvBindings.ts"
import { Schedules } from "../../contract/options/Schedules.ts"
import { Secrets } from "../../contract/options/Secrets.ts"
import * as Declared from "../../sdk/workflow/plain/Declared.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"

const MiB = 2 ** 20

/** On Shoal, one instance loads every handler and its source maps, and serves many calls at once. So it gets what a
 * process gets, even if each function had less. */
const memoryMb = 512

/** Only the limits that exceed Shoal's defaults. Lambda's timeouts and bodies do not. */
const defaults: Readonly<Record<Platforms.Id, Draft["limits"]>> = {
  cloudflare: { timeoutMs: 15 * 60_000, bodyBytes: 100 * MiB, memoryMb },
  vercel: { timeoutMs: 300_000, memoryMb },
  netlify: { timeoutMs: 60_000, memoryMb },
  google: { timeoutMs: 60_000, bodyBytes: 32 * MiB, memoryMb },
  serverless: { memoryMb },
  sam: { memoryMb },
  openfaas: { memoryMb }
}

export const apply = (draft: Draft, { id, marker }: Platforms.Found): void => {
  if (draft.routes.length === 0 && draft.fields.workerd === undefined) return
  for (const name of ["timeoutMs", "bodyBytes", "memoryMb"] as const) {
    draft.raise(marker, name, defaults[id][name] ?? 0)
  }
  draft.raise(marker, "timeoutMs", Declared.limitsOf(draft.fields).timeoutMs ?? 0)
  if (id === "cloudflare") {
    draft.note(
      "changed",
      "function.json",
      `"limits.timeoutMs" ends a call after ${
        (draft.limits.timeoutMs ?? 0) / 60_000
      } minutes, where a Worker has no limit`
    )
  }
}

/** Names the lists that a deploy would reject as a whole, although each of their entries is valid. */
export const check = (draft: Draft): void => {
  const { fields: { kv = [] }, routes, schedules, variables } = draft
  const bindings = Array.isArray(kv) ? Object.fromEntries(kv.map((name) => [name, true])) : kv
  const lists: ReadonlyArray<readonly [string, Codec<unknown, unknown>, unknown]> = [
    ["variables", Manifest.Environment, variables.env],
    ["secrets", Secrets, Object.fromEntries(variables.secrets.map((name) => [name, name]))],
    ["KV bindings", KvBindings, bindings],
    ["schedules", Schedules, [...schedules, ...Routing.schedulesOf(routes)]]
  ]
  for (const [name, schema, value] of lists.filter(([, , each]) => Config.isSet(each))) {
    const result = decodeUnknownResult(schema)(value)
    if (Result.isSuccess(result)) continue
    const remedy = "Remove some, or split the project into several functions"
    draft.note("broken", "function.json", `no deploy accepts its ${name}: ${result.failure.message}. ${remedy}`)
  }
}
