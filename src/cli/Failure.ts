/** The two ways in which a command ends badly, and their exit codes.
 *
 * Boundary: commands fail with these; `Program` turns them into lines on stderr, an exit code and, with --json, an object
 * on stdout. PURE. */
import * as Schema from "effect/Schema"
import type { SettingsError } from "../config/SettingsError.ts"

/** Wrong usage: an unknown flag, a malformed address. Fault: the caller. State: unchanged. Retry: pointless. Exit 2. */
export class UsageError extends Schema.TaggedError<UsageError>()("UsageError", {
  /** What is wrong, naming the flag or argument. */
  message: Schema.String
}) {}

/** The command was understood and could not be done. Fault and state: in the message. Exit 1. */
export class CommandError extends Schema.TaggedError<CommandError>()("CommandError", {
  /** The cause and the place. */
  message: Schema.String,
  /** What to do about it, when that is known. */
  remedy: Schema.optionalKey(Schema.String),
  /** The node said that the same request may succeed later. */
  retryable: Schema.optionalKey(Schema.Boolean),
  /** A word for programs; `failed` when there is no better one. */
  reason: Schema.optionalKey(Schema.String),
  /** The error as a node sent it, for --json. */
  answer: Schema.optionalKey(Schema.Record(Schema.String, Schema.Unknown)),
  /** stdout has it already. */
  printed: Schema.optionalKey(Schema.Boolean)
}) {}

/** Settings of a node that cannot be used. */
export const fromSettings = ({ message, reason }: SettingsError): UsageError | CommandError =>
  reason === "usage" ? new UsageError({ message }) : new CommandError({ message })

export const exitCode = (error: UsageError | CommandError): 1 | 2 => error._tag === "UsageError" ? 2 : 1

/** The lines for stderr: always one for the cause, and one more for a remedy. */
export const render = (error: UsageError | CommandError): string => {
  const remedy = error._tag === "CommandError" && error.remedy !== undefined ? `\n${error.remedy}` : ""
  return `shoal: ${plain(error.message + remedy).replaceAll("\n", "\n       ")}`
}

/** What --json prints: the fields of every error of the platform. */
export const toJson = (error: UsageError | CommandError): Readonly<Record<string, unknown>> => {
  const { message } = error
  if (error._tag === "UsageError") {
    return { component: "cli", reason: "usage", callId: "", retryable: false, message }
  }
  const { answer, reason = "failed", remedy, retryable = false } = error
  return {
    component: "cli",
    reason,
    callId: "",
    retryable,
    message,
    ...(remedy === undefined ? {} : { remedy }),
    ...answer
  }
}

/** What ended a node, or kept it from starting. */
export const ofNode = (name: string) => (error: { readonly reason: string; readonly message: string }) => {
  const message = `${name} cannot run: ${error.message}`
  return error.reason === "configuration" ? new UsageError({ message }) : new CommandError({ message })
}

/** Lines stay, for compilers and functions write several; control characters that could move the cursor go. */
const plain = (text: string): string =>
  text.replace(/\u001b\[[0-?]*[ -/]*[@-~]/g, "").replace(/[\u0000-\u0009\u000b-\u001f\u007f]/g, " ").trimEnd()
