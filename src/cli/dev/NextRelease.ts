/** Creates the release for `shoal dev --upgrade` by copying the running build and rewriting its version string. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as SemVer from "effect/SemVer"
import * as fs from "node:fs/promises"
import * as path from "node:path"
import * as SystemError from "../../os/SystemError.ts"
import { CommandError } from "../Failure.ts"

const attempt = <A>(run: () => Promise<A>): Effect.Effect<A, CommandError> =>
  Effect.tryPromise({
    try: run,
    catch: (cause) =>
      new CommandError({
        message: `cannot copy Shoal for the upgrade demo: ${SystemError.messageOf(cause)}`
      })
  })

/** Takes the highest of `version` and `others`, and increments its patch number. */
export const versionAfter = (version: string, others: ReadonlyArray<string> = []): string => {
  const highest = [version, ...others].map(SemVer.parseUnsafe).reduce((a, b) => SemVer.isGreaterThan(b, a) ? b : a)
  return `${highest.major}.${highest.minor}.${highest.patch + 1}`
}

/** Finds the nearest enclosing directory that has a package.json. */
const rootOf = (folder: string): Effect.Effect<string, CommandError> =>
  Effect.matchEffect(attempt(() => fs.access(path.join(folder, "package.json"))), {
    onSuccess: () => Effect.succeed(folder),
    onFailure: (error) => path.dirname(folder) === folder ? Effect.fail(error) : rootOf(path.dirname(folder))
  })

const isCode = (name: string): boolean => /\.(?:m?js|json)$/.test(name)
/** Whether to skip a file when copying. Dependencies are already bundled, and type declarations are not needed at
 * runtime. */
const isLeftOut = (name: string): boolean => /(?:^|[/\\])(?:node_modules|\.git)(?:$|[/\\])|\.d\.ts$/.test(name)

/** Replaces the version in all three quote styles, since minifiers may use any of them. The `since` field of a feature
 * level is left unchanged. Raising it would make the upgrade disable that level's features. */
const withVersion = (text: string, from: string, to: string): string =>
  text.replace(
    /(?<!since: ?)(["'`])(\d[\w.+-]*)\1/g,
    (match, quote: string, version: string) => version === from ? quote + to + quote : match
  )

const copy = Effect.fnUntraced(function*(from: string, to: string, change: (text: string) => string) {
  for (const name of yield* attempt(() => fs.readdir(from, { recursive: true }))) {
    const file = path.join(from, name)
    if (isLeftOut(name) || !(yield* attempt(() => fs.stat(file))).isFile()) continue
    const target = path.join(to, name)
    yield* attempt(() => fs.mkdir(path.dirname(target), { recursive: true }))
    if (!isCode(name)) yield* attempt(() => fs.copyFile(file, target))
    else {
      const text = yield* attempt(() => fs.readFile(file, "utf8"))
      yield* attempt(() => fs.writeFile(target, change(text)))
    }
  }
})

export interface Options {
  /** The CLI's JavaScript entry point, from an installed package or a bundled checkout. */
  readonly entry: string
  readonly running: string
  readonly version: string
  /** The directory that nodes check for new releases. The finished copy is moved into it atomically. */
  readonly releases: string
}

export const release = Effect.fnUntraced(function*({ entry, releases, running, version }: Options) {
  const isBundle = entry.endsWith(".mjs")
  const root = isBundle ? path.dirname(entry) : yield* rootOf(path.dirname(entry))
  const making = path.join(releases, `.${version}`)
  yield* copy(root, making, (text) => withVersion(text, running, version))
  if (isBundle) {
    const manifest = { name: "shoal", version, type: "module", bin: { shoal: path.basename(entry) } }
    yield* attempt(() => fs.writeFile(path.join(making, "package.json"), Formatter.formatJson(manifest)))
  }
  yield* attempt(() => fs.rename(making, path.join(releases, version)))
})
