/** Reads and validates cluster keys from flags, environment variables and files. Errors never include a key, even an
 * invalid one. */
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import { readFile, stat } from "node:fs/promises"
import { platform } from "node:os"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as ClusterKey from "../membership/ClusterKey.ts"
import type { Key } from "./MemberSettings.ts"
import { SettingsError } from "./SettingsError.ts"

export interface Flags {
  readonly key?: string | undefined
  readonly keyFile?: string | undefined
}

type Env = Readonly<Record<string, string | undefined>>
/** Configuration file values, keyed by flag name. */
type File = Readonly<Record<string, unknown>>

const maxFileBytes = 16_384

/** Returns all configured keys, primary first. */
export const read = Effect.fn("KeySettings.read")(function*(
  flags: Flags,
  env: Env,
  file: File = {}
): Effect.fn.Return<ReadonlyArray<ClusterKey.Secret>, SettingsError> {
  const texts: Array<{ readonly text: string; readonly from: string }> = []
  const given = first(flags.key, env["SHOAL_KEY"], file["key"], "key", "SHOAL_KEY")
  if (given !== undefined) texts.push(given)
  const path = fileOf(flags, env, file)
  if (path !== undefined) {
    const lines = (yield* readText(path.text, path.from)).split(/\r\n|\r|\n/).filter((line) => line.trim() !== "")
    if (lines.length === 0) {
      return yield* new SettingsError({
        reason: "usage",
        message: `the key file ${path.text} is empty; create a key with \`shoal key generate\``
      })
    }
    for (const text of lines) texts.push({ text, from: path.text })
  }
  const keys: Array<ClusterKey.Secret> = []
  for (const { from, text } of texts) {
    const parsed = ClusterKey.parse(text)
    if (Result.isFailure(parsed)) {
      return yield* new SettingsError({ reason: "usage", message: `${from}: ${parsed.failure}` })
    }
    keys.push(parsed.success)
  }
  return keys
})

/** Parses the keys that a program passes as options. */
export const parse = (keys: ReadonlyArray<Key>): Result.Result<ReadonlyArray<ClusterKey.Secret>, string> =>
  Result.all(keys.map((key) => {
    const value: string | Uint8Array = typeof key === "string" ? key : Redacted.value<string | Uint8Array>(key)
    return typeof value === "string" ? ClusterKey.parse(value) : ClusterKey.make(value)
  }))

/** Logs a warning if the key file is world-readable. */
export const inspect = (flags: Flags, env: Env, file: File = {}): Effect.Effect<void> => {
  const path = fileOf(flags, env, file)
  if (path === undefined) return Effect.void
  return Effect.flatMap(
    Effect.promise(() => stat(path.text).then(({ mode }) => mode & 0o004, () => 0)),
    (readable) =>
      readable === 0 || platform() === "win32" ? Effect.void : Effect.annotateLogs(
        Effect.logWarning("the cluster key file is world-readable; restrict its permissions"),
        { run: `chmod 600 ${path.text}` }
      )
  )
}

/** Lists the key file and the configuration file, which may also contain credentials. */
export const privateFiles = (
  flags: Flags,
  env: Env,
  file: { readonly path: string; readonly values: File } | undefined
): ReadonlyArray<string> => [fileOf(flags, env, file?.values ?? {})?.text ?? [], file?.path ?? []].flat()

const fileOf = (flags: Flags, env: Env, file: File) =>
  first(flags.keyFile, env["SHOAL_KEY_FILE"], file["key-file"], "key-file", "SHOAL_KEY_FILE")

const first = (
  flag: string | undefined,
  variable: string | undefined,
  setting: unknown,
  name: string,
  env: string
): { readonly text: string; readonly from: string } | undefined => {
  if (flag !== undefined) return { text: flag, from: `--${name}` }
  if (variable !== undefined && variable !== "") return { text: variable, from: env }
  return typeof setting === "string" ? { text: setting, from: name } : undefined
}

/** Whether the user may have passed the key itself instead of a file path. If so, the text must not appear in error
 * messages. Real paths rarely look like base64. */
const mayBeKey = (text: string): boolean => text.split(/[\s,;:"']+/).some((word) => /^[\w+/=-]{20,}$/.test(word))

/** Reads a key file. `from` is the flag or variable to mention in errors. */
export const readText = (path: string, from: string): Effect.Effect<string, SettingsError> =>
  Effect.tryPromise({
    try: () =>
      readFile(path).then((bytes) => {
        const text = bytes.length > maxFileBytes ? undefined : TextFile.decode(bytes)
        if (text === undefined) throw new RangeError("the file is too large or is not a text file")
        return text
      }),
    catch: (cause) =>
      SystemError.codeOf(cause) !== "EACCES" && mayBeKey(path)
        ? new SettingsError({
          reason: "usage",
          message: `${from} must be the path to a readable key file; to pass the key itself, use SHOAL_KEY`
        })
        : new SettingsError({ reason: "file", message: SystemError.explainRead(cause, "the key file", path) })
  })
