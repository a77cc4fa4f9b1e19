/** The errors that commands fail with. `Program` prints them and sets the exit code. PURE. */
import * as Schema from "effect/Schema"
import type { SettingsError } from "../library/settings/SettingsError.ts"

/** Invalid usage, such as an unknown flag or a malformed address. Nothing has changed, and retrying will not help.
 * Exits with 2. */
export class UsageError extends Schema.TaggedError<UsageError>()("UsageError", {
  /** Includes the name of the invalid flag or argument. */
  message: Schema.String
}) {}

/** A valid command failed. The message says whether anything changed. Exits with 1. */
export class CommandError extends Schema.TaggedError<CommandError>()("CommandError", {
  message: Schema.String,
  /** How to fix the problem, if known. */
  remedy: Schema.optionalKey(Schema.String),
  /** Whether the same request may succeed later. */
  retryable: Schema.optionalKey(Schema.Boolean),
  /** Machine-readable error code. Defaults to `failed`. */
  reason: Schema.optionalKey(Schema.String),
  /** The node's error response, included in --json output. */
  answer: Schema.optionalKey(Schema.Record(Schema.String, Schema.Unknown)),
  /** Whether the error has already been written to stdout. */
  printed: Schema.optionalKey(Schema.Boolean),
  /** The exit code of a remote command, which the CLI passes on. */
  exitCode: Schema.optionalKey(Schema.Int)
}) {}

export const usage = (message: string): UsageError => new UsageError({ message })

export const fromSettings = ({ message, reason }: SettingsError): UsageError | CommandError =>
  reason === "usage" ? usage(message) : new CommandError({ message })

export const exitCode = (error: UsageError | CommandError): number =>
  error._tag === "UsageError" ? 2 : error.exitCode ?? 1

/** Formats an error for stderr, with the remedy on a separate line. */
export const render = (error: UsageError | CommandError): string => {
  const remedy = error._tag === "CommandError" && error.remedy !== undefined ? `\n${error.remedy}` : ""
  return `shoal: ${sanitize(error.message + remedy).replaceAll("\n", "\n       ")}`
}

/** Formats an error for --json, using the same fields as errors from the HTTP API. */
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

/** Converts a node's fatal error into a CLI error. */
export const fromNode = (name: string) => (error: { readonly reason: string; readonly message: string }) => {
  const message = `${name} cannot run: ${error.message}`
  return error.reason === "configuration" ? new UsageError({ message }) : new CommandError({ message })
}

/** Strips escape sequences and control characters, but keeps the newlines in multi-line errors. */
const sanitize = (text: string): string =>
  text.replace(/\u001b\[[0-?]*[ -/]*[@-~]/g, "").replace(/[\u0000-\u0009\u000b-\u001f\u007f]/g, " ").trimEnd()
