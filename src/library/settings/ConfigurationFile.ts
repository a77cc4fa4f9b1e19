/** Reads a JSON configuration file, whose keys are flag names. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { readFile } from "node:fs/promises"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as ConfigurationParser from "./ConfigurationParser.ts"
import { SettingsError } from "./SettingsError.ts"

/** Reads and parses the file. Returns undefined if no path is given. */
export const read = (path: string | undefined): Effect.Effect<ConfigurationParser.File | undefined, SettingsError> =>
  Effect.gen(function*() {
    if (path === undefined || path === "") return undefined
    const bytes = yield* Effect.tryPromise({
      try: () => readFile(path),
      catch: (cause) =>
        new SettingsError({ reason: "file", message: SystemError.explainRead(cause, "the configuration file", path) })
    })
    const text = TextFile.decode(bytes)
    if (text === undefined) {
      return yield* new SettingsError({ reason: "usage", message: `${path} is not UTF-8 text: save it as UTF-8` })
    }
    const file = ConfigurationParser.parse(path, text)
    return Result.isSuccess(file)
      ? file.success
      : yield* new SettingsError({ reason: "usage", message: file.failure })
  })
