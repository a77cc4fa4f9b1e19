/** The requests and responses for updating, restarting and running commands of a function. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import * as Tasks from "../../contract/options/Tasks.ts"
import * as DomainSchemas from "./DomainSchemas.ts"

/** Changes to the live version. Objects in `options` are merged, and all other values are replaced. */
export const Update = Schema.Struct({
  /** The version to change. The request fails if another version is live. */
  version: Schema.optionalKey(Manifest.Digest),
  env: Schema.optionalKey(Manifest.Environment),
  /** Whether later deploys carry over the variables and secret references that this update sets. */
  persist: Schema.optionalKey(Schema.Boolean),
  /** The variables and secret references to remove. */
  unset: Schema.optionalKey(Schema.Array(Schema.String)),
  /** The limits and options to reset, such as `memoryMb`, `schedules` or `processes.worker`. */
  reset: Schema.optionalKey(Schema.Array(Schema.String)),
  /** Whether to go on although unfinished workflow executions could not continue. */
  startEmpty: Schema.optionalKey(Schema.Boolean),
  limits: Schema.optionalKey(Manifest.PartialLimits),
  options: Manifest.Manifest.fields.options,
  domains: Schema.optionalKey(DomainSchemas.Requested)
})

/** Each variable has either a `value` or the name of a `secret`. If it is `kept`, deploys carry it over. */
export const Variables = Schema.Array(Schema.Struct({
  name: Schema.String,
  value: Schema.optionalKey(Schema.String),
  secret: Schema.optionalKey(Schema.String),
  kept: Schema.Boolean
}))

/** With `hasInput`, the response has an `input` event, and the command's input stays open until it is closed. */
export const Run = Schema.Struct({
  command: Tasks.Command,
  hasInput: Schema.optionalKey(Schema.Boolean),
  /** Whether the command opens a terminal, whose output must not be held back. */
  isTerminal: Schema.optionalKey(Schema.Boolean),
  /** The streams in which secrets are not masked. */
  unmasked: Schema.optionalKey(Schema.Array(Schema.Literals(["stdout", "stderr"])))
})

/** `node` and `id` come from the `input` event. Empty data closes the input. */
export const Input = Schema.Struct({ node: Schema.String, id: Schema.String, base64: Schema.Uint8ArrayFromBase64 })

export const Written = Schema.Struct({ isOpen: Schema.Boolean })

/** `message` is shown to visitors. */
export const Stop = Schema.Struct({ message: Schema.optionalKey(Schema.NonEmptyString.check(Schema.isMaxLength(300))) })

export const Stopped = Schema.Struct({ name: Schema.String, stopped: Schema.Boolean })

/** One line of a streamed response. `result` is the last line, and carries the response's real status and body. Output
 * is sent as `base64` if it is not valid UTF-8. */
export const Progress = Schema.Union([
  Schema.Struct({
    event: Schema.Literal("step"),
    message: Schema.String,
    /** Marks a warning about what the request is going to do. The result repeats it. */
    isWarning: Schema.optionalKey(Schema.Boolean)
  }),
  Schema.Struct({
    event: Schema.Literal("output"),
    stream: Schema.Literals(["stdout", "stderr"]),
    text: Schema.optionalKey(Schema.String),
    base64: Schema.optionalKey(Schema.String)
  }),
  Schema.Struct({ event: Schema.Literal("input"), node: Schema.String, id: Schema.String }),
  Schema.Struct({ event: Schema.Literal("result"), status: Schema.Int, body: Schema.Json })
])
export type Progress = typeof Progress.Type

export const Ran = Schema.Struct({
  exitCode: Schema.Int,
  message: Schema.String,
  /** Whether masking changed the output. */
  masked: Schema.optionalKey(Schema.Boolean),
  /** Whether an unmasked stream had a secret. */
  exposed: Schema.optionalKey(Schema.Boolean),
  /** How many bytes of its input the command read. */
  inputRead: Schema.optionalKey(Schema.Int)
})

export const Restarted = Schema.Struct({
  name: Schema.String,
  nodes: Schema.Array(Schema.Struct({ node: Schema.String, instances: Schema.Int, processes: Schema.Int }))
})

/** `script` if the live version runs a start script, and `legacy` if it was deployed before start scripts were run. */
export const Start = Schema.Struct({
  start: Schema.Literals(["script", "legacy", "other"]),
  /** True if a `legacy` version has no server. */
  isHandler: Schema.optionalKey(Schema.Boolean)
})
