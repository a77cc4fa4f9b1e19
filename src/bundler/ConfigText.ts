/** Parses the TOML and the JSON with comments that other platforms are configured in. */
import * as Toml from "effect/encoding/Toml"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import * as JsonText from "../os/text/JsonText.ts"
import { fileError } from "./Diagnostic.ts"

/** Chooses the format by the file's name. Errors name the file and the line. */
export const parse = (file: string, source: string): unknown => {
  if (!file.endsWith(".toml")) {
    const parsed = JsonText.parse(source.trim() === "" ? "{}" : source, { lenient: true })
    if (!("cause" in parsed)) return parsed.value
    throw fileError(file, `cannot be parsed at line ${parsed.line}, column ${parsed.column}: ${parsed.cause}`)
  }

  const parsed = Toml.parse(source.replace(/\r\n?/g, "\n"))
  return Result.getOrThrowWith(parsed, ({ message }) => fileError(file, `cannot be parsed: ${message}`))
}

const textsIn = (value: unknown, keys: ReadonlyArray<string>): ReadonlyArray<string> =>
  Object.entries(Predicate.isObjectKeyword(value) ? value : {}).flatMap(([key, inner]) =>
    typeof inner === "string" && inner !== "" && keys.includes(key) ? inner : textsIn(inner, keys)
  )

/** Lists the texts under some keys, at any depth. A syntax error elsewhere in the file must not hide one. */
export const find = (file: string, source: string, keys: ReadonlyArray<string>): ReadonlyArray<string> => {
  try {
    return textsIn(parse(file, source), keys)
  } catch {
    return [...source.replace(/^[ \t]*(?:#|\/\/).*/gm, "").matchAll(/\b(\w+)"?\s*[=:]\s*["']([^"'\n]+)/g)]
      .flatMap(([, key = "", text = ""]) => keys.includes(key) ? text : [])
  }
}
