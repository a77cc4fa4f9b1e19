/** Keeps time by the CA's clock, so that a node with a wrong date neither orders certificates that are not due nor stores
 * times that would mislead other nodes. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Problems from "../../../library/actor/Problems.ts"
import * as AcmeClient from "./AcmeClient.ts"
import * as AcmeError from "./AcmeError.ts"

const problemKey = "certificates/clock"
const remedy = "Synchronize the node's clock with NTP. If it is correct, check the CA's clock and certificate."

export const make = (settings: AcmeClient.Settings) => {
  let skewMs = 0
  let isWrong = false
  const record = (message: string | undefined, isWarning: boolean) => {
    isWrong = message !== undefined
    return message === undefined
      ? Problems.resolve(problemKey)
      : Problems.report(problemKey, { check: "certificates", message, remedy, isWarning })
  }
  /** Connects to the CA, and compares the clocks. */
  const connect = AcmeClient.connect(settings).pipe(
    Effect.tap((client) => {
      skewMs = client.skewMs
      const gap = Duration.format(Duration.minutes(Math.round(Math.abs(skewMs) / 60_000)))
      return record(
        skewMs === 0 ? undefined : `the clock is ${gap} ${skewMs < 0 ? "ahead of" : "behind"} the CA's`,
        true
      )
    }),
    Effect.tapError((error) => AcmeError.isOutOfDate(error) ? record(error.message, false) : Effect.void)
  )
  return {
    connect,
    now: Effect.map(Clock.currentTimeMillis, (time) => time + skewMs),
    /** Compares the clocks again if they disagreed. If the CA is unreachable, the last result stands. */
    recheck: Effect.suspend(() => isWrong ? Effect.ignore(Effect.scoped(connect)) : Effect.void)
  }
}
