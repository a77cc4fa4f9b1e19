/** Decides which output of `shoal run` is masked, and warns if masking has changed it. */
import * as Effect from "effect/Effect"
import { fstatSync } from "node:fs"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import type { Progress } from "../../platform/api/TaskSchemas.ts"
import * as OldNodes from "../client/OldNodes.ts"
import * as DeployReport from "../deploy/DeployReport.ts"

export interface Flags {
  readonly noMask?: boolean
  readonly json?: boolean
}

const placeholder = "[secret]"

export const make = Effect.fnUntraced(function*(server: URL, { json = false, noMask = false }: Flags) {
  if (noMask) yield* OldNodes.reject(server, "--no-mask", FeatureLevel.v4)
  // A file is data, which masking would corrupt. With --json, both streams are printed on stdout.
  const unmasked = (["stdout", "stderr"] as const)
    .filter((stream) => noMask || fstatSync(stream === "stdout" || json ? 1 : 2).isFile())
  let hasPlaceholder = false
  return {
    unmasked,
    watch: (event: Progress): void => {
      if (event.event !== "output") return
      hasPlaceholder ||= (event.text ?? Buffer.from(event.base64 ?? "", "base64")).includes(placeholder)
    },
    /** Nodes older than 0.6.0 always mask, and do not report `masked`. */
    warn: (masked: boolean | undefined) =>
      masked ?? hasPlaceholder
        ? DeployReport.warn(
          `the output was changed: text that matches a secret was replaced with ${placeholder}; ` +
            `to get it unchanged, ${masked === undefined ? "upgrade the cluster and " : ""}pass --no-mask`
        )
        : Effect.void
  }
})
