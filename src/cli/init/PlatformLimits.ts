/** Translates the limits that a platform gives a function without being asked. */
import type * as Platforms from "../../platform/bundler/Platforms.ts"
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
  if (id === "cloudflare") {
    draft.note(
      "changed",
      "function.json",
      `"limits.timeoutMs" ends a call after 15 minutes, where a Worker has no limit`
    )
  }
}
