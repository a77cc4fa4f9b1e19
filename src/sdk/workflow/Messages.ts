/** Validates the body of a `WorkflowJob`. A job that kept failing would be retried for good.
 *
 * It uses no `Schema`, so that a function without Effect can have workflows. */
import type { Event, Message } from "./Execution.ts"
import { checkAddress, checkEvent } from "./Executions.ts"

type Fields = Readonly<Record<string, unknown>>

const isText = (value: unknown): boolean => typeof value === "string"

const isOutcome = (value: unknown): boolean => {
  if (typeof value !== "object" || value === null) return false
  return !("reasons" in value) || (Array.isArray(value.reasons) && value.reasons.every((each) => Object(each) === each))
}

const checks: Readonly<Record<Event["_tag"], (fields: Fields) => boolean>> = {
  Start: ({ key = "", payload }) => isText(payload) && isText(key),
  Signal: ({ failedIn = "", name, outcome }) => isText(name) && isOutcome(outcome) && isText(failedIn),
  Interrupt: ({ incarnation, mode }) => isText(incarnation) && (mode === "safe" || mode === "unsafe"),
  Retry: ({ incarnation, runs }) => isText(incarnation) && Number.isInteger(runs),
  Adopt: ({ fence, until }) => isText(fence) && Number.isFinite(until),
  Pause: ({ incarnation, resumes }) => isText(incarnation) && Number.isInteger(resumes),
  Terminate: ({ incarnation, restartsWith = "" }) => isText(incarnation) && isText(restartsWith),
  Alarm: ({ at }) => Number.isFinite(at),
  Resume: () => true,
  Continue: () => true,
  Recover: () => true
}

/** Returns undefined for an invalid body. */
export const decode = (text: string): Message | undefined => {
  try {
    const message: Message = JSON.parse(text)
    if (!Object.hasOwn(checks, message.event._tag) || !checks[message.event._tag]({ ...message.event })) {
      return undefined
    }
    checkAddress(message)
    checkEvent(message.event)
    return message
  } catch {
    // The error may quote the payload.
    return undefined
  }
}
