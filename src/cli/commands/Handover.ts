/** `shoal handover --to NODE`: transfers the master role. Any node can accept the request. */
import * as Effect from "effect/Effect"
import * as Schemas from "../../platform/api/Schemas.ts"
import { pick } from "../client/Responses.ts"
import { UsageError } from "../Failure.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

export interface Flags extends Inspect.Flags {
  readonly to: string | undefined
}

const HandoverResult = pick(Schemas.HandedOver, "from", "to", "epoch", "tookMs", "closedMs")

/** Must exceed the cluster's own handover deadline. */
const timeout = "20 seconds"

export const handover = Effect.fn("Handover.handover")(function*(flags: Flags) {
  const session = yield* Session
  const { to } = flags
  if (to === undefined || to === "") {
    return yield* new UsageError({ message: "--to: specify the new master; `shoal members` lists the candidates" })
  }
  if (!flags.json && session.terminal.interactive) yield* session.printError(`handing over to ${to} ...\n`)
  yield* Inspect.show(
    flags,
    "POST /system/handover",
    { payload: { to }, reads: HandoverResult, timeout },
    (done) =>
      `${done.to} is now the master (epoch ${done.epoch}), taking over from ${done.from ?? "no node"} ` +
      `in ${done.tookMs} ms; writes were paused for ${done.closedMs} ms`
  )
})
