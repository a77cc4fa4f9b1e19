/** A copy of the running program with a higher version: what `shoal dev --upgrade` releases.
 *
 * Job: makes a package of it that a folder of releases may hold. The version stands in the built files, so it is replaced there.
 * Boundary: `DevEntry` makes JavaScript of a clone; what a release has to be is decided by its source. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as SemVer from "effect/SemVer"
import * as fs from "node:fs/promises"
import * as path from "node:path"
import { CommandError } from "../Failure.ts"

const attempt = <A>(run: () => Promise<A>): Effect.Effect<A, CommandError> =>
  Effect.tryPromise({
    try: run,
    catch: (cause) =>
      new CommandError({
        message: `cannot copy Shoal for the upgrade demo: ${cause instanceof Error ? cause.message : String(cause)}`
      })
  })

/** `0.2.1` after `0.2.0`, and above all `others`. */
export const versionAfter = (version: string, others: ReadonlyArray<string> = []): string => {
  const highest = [version, ...others].map(SemVer.parseUnsafe).reduce((a, b) => SemVer.isGreaterThan(b, a) ? b : a)
  return `${highest.major}.${highest.minor}.${highest.patch + 1}`
}

/** The folder of the package that a file belongs to. */
const rootOf = (folder: string): Effect.Effect<string, CommandError> =>
  Effect.matchEffect(attempt(() => fs.access(path.join(folder, "package.json"))), {
    onSuccess: () => Effect.succeed(folder),
    onFailure: (error) => path.dirname(folder) === folder ? Effect.fail(error) : rootOf(path.dirname(folder))
  })

const isCode = (name: string): boolean => /\.(?:m?js|json)$/.test(name)
/** Dependencies are in the command already, declarations are for editors. */
const isLeftOut = (name: string): boolean => /(?:^|[/\\])(?:node_modules|\.git)(?:$|[/\\])|\.d\.ts$/.test(name)

/** The version as minified and other code writes it. */
const withVersion = (text: string, from: string, to: string): string =>
  ["\"", "'", "`"].reduce((text, quote) => text.replaceAll(quote + from + quote, quote + to + quote), text)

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
  /** JavaScript that runs the command: of an installed package, or the bundle of a clone. */
  readonly entry: string
  readonly running: string
  readonly version: string
  /** Where releases are looked for; the copy is there at once, and whole. */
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
