/** Checks that whatever worked on a machine before its restart still works afterwards. Another node does the checking. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Baseline from "../../platform/upgrade/Baseline.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { CommandError } from "../Failure.ts"
import * as Cluster from "./Cluster.ts"

type Witness = Effect.Success<ReturnType<typeof Cluster.open>>
type Settings = Readonly<Record<string, unknown>>

/** An app may take ten minutes to start. */
const timeout = "25 minutes"

/** Names the functions whose grants differ. */
export const findAffected = (before: Settings, after: Settings): ReadonlyArray<string> => {
  const grantsOf = (settings: Settings) => new Set([settings["grant"] ?? []].flat().map(String))
  return Arr.dedupe(
    [...grantsOf(before).symmetricDifference(grantsOf(after))].flatMap((_) => /^[^=]+(?==)/.exec(_)?.[0] ?? [])
  )
}

export const record = ({ authorized, url }: Witness, node: string, functions: ReadonlyArray<string>) => {
  const options = { payload: { node, functions: functions.slice(0, 64) }, reads: Baseline.Baseline, timeout } as const
  return Cluster.eventually(authorized(AdminClient.call(url, "POST /system/baseline", options)))
}

export const verify = Effect.fnUntraced(function*(
  { authorized, url }: Witness,
  payload: { readonly node: string; readonly baseline: Baseline.Baseline; readonly accept: ReadonlyArray<string> }
) {
  const options = { payload, reads: Schema.Array(Baseline.Regression), timeout } as const
  const regressions = yield* Effect.catch(
    Cluster.eventually(authorized(AdminClient.call(url, "POST /system/baseline/verify", options))),
    ({ message }) =>
      Effect.succeed(
        payload.accept.includes("all") ? [] : [{ names: [], text: `the checks could not run: ${message}` }]
      )
  )
  if (regressions.length === 0) return
  const names = Arr.dedupe(regressions.map(({ names }) => names[0] ?? "all"))
  return yield* new CommandError({
    reason: "regression",
    message: [`the change broke something on ${payload.node}:`, ...regressions.map(({ text }) => `  ${text}`)].join(
      "\n"
    ),
    remedy: `Correct the change. If this is intended, repeat it with ${names.map((_) => `--accept ${_}`).join(" ")}.`
  })
})
