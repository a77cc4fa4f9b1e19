/** Declares every field of `shoal.json`. The JSON Schema for editors is generated from it. */
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import { field, FunctionJson } from "./FunctionJson.ts"

export const Previews = Schema.Struct({
  kvSize: field(Schema.String, "The limit of each key-value namespace in a preview or an environment, such as `64MiB`.")
})

export const ProjectJson = Schema.Struct({
  $schema: FunctionJson.fields.$schema,
  name: Schema.String.check(Schema.isPattern(ProjectNames.pattern)).annotateKey({ description: "The project's name." }),
  functions: Schema.Array(Schema.NonEmptyString).annotateKey({
    description: "Paths or globs of the functions, such as `fns/*`. `!` excludes paths."
  }),
  defaults: field(
    Schema.Struct(Struct.omit(FunctionJson.fields, ["$schema", "name"])),
    "Settings for every function. A function's own `function.json` takes precedence."
  ),
  previews: field(Previews, "Settings for the project's previews and environments.")
})
