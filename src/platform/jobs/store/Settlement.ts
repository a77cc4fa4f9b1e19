/** Translates the exit of a `take` handler into the outcome that a store records. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type { Outcome } from "./JobRecord.ts"
import { AttemptFailed, Postponed, type Service } from "./JobStore.ts"

export type TakeOptions = Parameters<Service["take"]>[0]

const maxErrorLength = 1000

/** Effect's signal that an element does not match the queue's schema. */
const isUndecodable = Predicate.isTagged("~effect/persistence/PersistedQueue/DeadLetter")

export const outcomeOf = (
  exit: Exit.Exit<unknown, unknown>,
  attempts: number,
  { maxAttempts, retryDelay }: TakeOptions
): Effect.Effect<Outcome> => {
  if (Exit.isSuccess(exit)) return Effect.succeed({ _tag: "Succeeded" })
  if (Cause.hasInterruptsOnly(exit.cause)) return Effect.succeed({ _tag: "Released", delayMs: 0 })
  const failure = Cause.squash(exit.cause)
  if (Schema.is(Postponed)(failure)) return Effect.succeed({ _tag: "Released", delayMs: failure.delayMs })
  if (isUndecodable(failure)) return Effect.succeed({ _tag: "Dead", error: "the stored job cannot be decoded" })
  // PostgreSQL rejects NUL characters in text.
  const error = (failure instanceof Error ? failure.message : String(failure)).slice(0, maxErrorLength)
    .replaceAll("\0", "").toWellFormed()
  return attempts >= maxAttempts || (Schema.is(AttemptFailed)(failure) && failure.final)
    ? Effect.succeed({ _tag: "Dead", error })
    : Effect.map(retryDelay(attempts), (delay) => ({ _tag: "Failed", error, delayMs: Duration.toMillis(delay) }))
}
