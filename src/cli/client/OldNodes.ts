/** Prevents the CLI from sending new settings to older nodes, which would silently ignore them. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import { CommandError } from "../Failure.ts"
import * as AdminClient from "./AdminClient.ts"

/** Nodes running 0.1.0 do not report `release`. */
const Members = Schema.Array(
  Schema.Struct({ id: Schema.String, status: Schema.String, release: Schema.optional(Schema.NullOr(Schema.String)) })
)

const requirement = ({ since }: FeatureLevel.FeatureLevel): string => `requires Shoal ${since} or later on every node`

/** Fails if a live node is too old for `feature`. If the members cannot be listed, the check is left to the server. */
export const reject = Effect.fnUntraced(function*(server: URL, feature: string, needed = FeatureLevel.v1) {
  const members = AdminClient.call(server, "GET /system/members", { reads: Members })
  const old = (yield* Effect.orElseSucceed(members, () => []))
    .filter(({ release = "0.1.0", status }) =>
      // A custom release name says nothing about the version of Shoal.
      status === "alive" && /^0\.[1-9]\d*\./.test(release ?? "") && FeatureLevel.predates(release ?? "", needed)
    )
  if (old.length === 0) return
  const message = `${feature} ${requirement(needed)}: upgrade ${old.map(({ id }) => id).join(", ")}`
  return yield* new CommandError({ message, reason: "not-ready", retryable: true, answer: { requires: needed.since } })
})

/** Whether a deploy failed because 0.3.0 features are not available yet. This happens while some nodes are older, and
 * while the upgrade to 0.3.0 can still be rolled back. Nodes before 0.6.0 name the release only in the message. */
export const isCause = ({ answer, message }: CommandError): boolean =>
  answer?.["requires"] === undefined
    ? message.includes(requirement(FeatureLevel.v1))
    : answer["requires"] === FeatureLevel.v1.since
