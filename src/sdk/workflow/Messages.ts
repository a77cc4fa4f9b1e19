/** Validates the body of a `WorkflowJob`. A job that kept failing would be retried for good. */
import * as Schema from "effect/Schema"
import type { Message } from "./Execution.ts"
import { checkAddress, checkEvent } from "./Executions.ts"

const makeSchema = () => {
  const reason = Schema.Union([
    Schema.Struct({ error: Schema.Unknown }),
    Schema.Struct({ defect: Schema.Unknown }),
    Schema.Struct({ interrupted: Schema.Literal(true) })
  ])
  const outcome = Schema.Union([
    Schema.Struct({ reasons: Schema.Array(reason) }),
    Schema.Struct({ value: Schema.optionalKey(Schema.Unknown) })
  ])
  const event = Schema.Union([
    Schema.TaggedStruct("Start", { payload: Schema.String, reservation: Schema.optionalKey(Schema.String) }),
    Schema.TaggedStruct("Signal", { name: Schema.String, outcome, incarnation: Schema.optionalKey(Schema.String) }),
    Schema.TaggedStruct("Interrupt", { mode: Schema.Literals(["safe", "unsafe"]), incarnation: Schema.String }),
    Schema.TaggedStruct("Alarm", { at: Schema.Finite }),
    Schema.TaggedStruct("Resume", {}),
    Schema.TaggedStruct("Continue", {}),
    Schema.TaggedStruct("Recover", {})
  ])
  return Schema.fromJsonString(Schema.Struct({ workflow: Schema.String, id: Schema.String, event }))
}

/** It is built on first use, so that a function without workflows can drop it from its bundle. */
let schema: ReturnType<typeof makeSchema> | undefined

/** Returns undefined for an invalid body. */
export const decode = (text: string): Message | undefined => {
  schema ??= makeSchema()
  try {
    const message = Schema.decodeSync(schema)(text)
    checkAddress(message)
    checkEvent(message.event)
    return message
  } catch {
    // The error may quote the payload.
    return undefined
  }
}
