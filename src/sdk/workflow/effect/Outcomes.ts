/** Converts Effect's exits to and from their stored form, which does not depend on Effect's release. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import type * as Workflow from "effect/workflow/Workflow"
import type { Outcome, Reason } from "../Execution.ts"
import { checkSize } from "../Records.ts"

type AnyExit = Exit.Exit<unknown, unknown>
type Convert = (defect: unknown) => unknown

const defectCodec = /* @__PURE__ */ Schema.toCodecJson(/* @__PURE__ */ Schema.Defect())

/** The exit's value and error must be JSON already. By default, a defect is not. */
export const fromExit = (exit: AnyExit, encode: Convert = Schema.encodeSync(defectCodec)): Outcome => {
  if (Exit.isSuccess(exit)) return { value: exit.value }

  const toReason = (reason: Cause.Reason<unknown>): Reason => {
    if (reason._tag === "Fail") return { error: reason.error ?? null }
    return reason._tag === "Die" ? { defect: encode(reason.defect) ?? null } : { interrupted: true }
  }
  return { reasons: exit.cause.reasons.map(toReason) }
}

export const toCause = (
  reasons: ReadonlyArray<Reason>,
  decode: Convert = Schema.decodeUnknownSync(defectCodec)
): Cause.Cause<unknown> =>
  Cause.fromReasons(reasons.map((reason) => {
    if ("error" in reason) return Cause.makeFailReason(reason.error)
    return "defect" in reason ? Cause.makeDieReason(decode(reason.defect)) : Cause.makeInterruptReason()
  }))

export const toExit = (outcome: Outcome, decode?: Convert): AnyExit =>
  "reasons" in outcome ? Exit.failCause(toCause(outcome.reasons, decode)) : Exit.succeed(outcome.value ?? null)

/** Returns the outcome as a replay would read it. One that is too large becomes a defect, because it could never be
 * stored. */
export const normalize = (subject: string, outcome: Outcome): Outcome => {
  try {
    return JSON.parse(checkSize(subject, JSON.stringify(outcome)))
  } catch (error) {
    return fromExit(Exit.die(error))
  }
}

/** A workflow's schemas may need services, which its caller or its handler has. */
export const jsonOf = (schema: Schema.Top): Schema.Codec<unknown, unknown> =>
  Schema.toCodecJson(schema as Schema.Codec<unknown, unknown>)

interface Codecs {
  readonly payload: Schema.Codec<unknown, unknown>
  readonly exit: Schema.Codec<AnyExit, AnyExit>
}

const codecs = /* @__PURE__ */ new WeakMap<Workflow.Any, Codecs>()

export const codecsOf = (workflow: Workflow.Any): Codecs => {
  const known = codecs.get(workflow)
  if (known !== undefined) return known

  const { errorSchema, payloadSchema, successSchema } = workflow
  const made = {
    payload: jsonOf(payloadSchema),
    exit: Schema.Exit(jsonOf(successSchema), jsonOf(errorSchema), Schema.Unknown)
  }
  codecs.set(workflow, made)
  return made
}

export const decodeResult = (workflow: Workflow.Any, result: Outcome): Effect.Effect<AnyExit, Schema.SchemaError> =>
  Schema.decodeEffect(codecsOf(workflow).exit)(toExit(result))

/** A result that does not match its schema becomes a defect. */
export const encodeResult = (workflow: Workflow.Any, exit: AnyExit): Effect.Effect<Outcome> =>
  Effect.map(
    Effect.catch(Schema.encodeEffect(codecsOf(workflow).exit)(exit), (error) => Effect.succeed(Exit.die(error))),
    (encoded) => normalize("a workflow's result", fromExit(encoded))
  )
