/** `shoal handover --to NODE`: transfers the master role. Any node can accept the request. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schemas from "../../admin/Schemas.ts"
import * as Client from "../Client.ts"
import { UsageError } from "../Failure.ts"
import { pick } from "../Responses.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

export interface Flags extends Inspect.Flags {
  readonly to: string | undefined
}

const HandoverResult = pick(Schemas.HandedOver, "from", "to", "epoch", "tookMs", "closedMs")

/** Must exceed the cluster's own handover deadline. */
const requestTimeout = "20 seconds"

export const handover = Effect.fn("Handover.handover")(function*(flags: Flags) {
  const session = yield* Session
  const { to } = flags
  if (to === undefined || to === "") {
    return yield* new UsageError({ message: "--to: specify the new master; `shoal members` lists the candidates" })
  }
  const server = yield* Client.serverUrl(flags.server, session.env)
  if (!flags.json && session.terminal.interactive) yield* session.printError(`handing over to ${to} ...\n`)
  const value = yield* Client.json(server, {
    method: "POST",
    path: "/system/handover",
    body: Formatter.formatJson({ to }),
    contentType: "application/json"
  }, requestTimeout)
  if (flags.json) return yield* session.print(`${Formatter.formatJson(value, { space: 2 })}\n`)
  const done = yield* Inspect.decode(HandoverResult, value, "/system/handover")
  yield* session.print(
    `${done.to} is now the master (epoch ${done.epoch}), taking over from ${
      done.from ?? "no node"
    } in ${done.tookMs} ms; writes were paused for ${done.closedMs} ms\n`
  )
})
