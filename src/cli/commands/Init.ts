/** `shoal init`: creates a starter function, or the settings for an existing app. It never overwrites a file. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import { mkdir, readdir, writeFile } from "node:fs/promises"
import { basename, join, resolve } from "node:path"
import * as SystemError from "../../library/os/SystemError.ts"
import * as Entry from "../../platform/bundler/Entry.ts"
import { defaultServer } from "../client/Client.ts"
import * as Contexts from "../client/Contexts.ts"
import { CommandError } from "../Failure.ts"
import { Session } from "../Session.ts"

const handler = `export default (request: Request): Response => {
  const name = new URL(request.url).searchParams.get("name") ?? "world"
  return new Response(\`Hello, \${name}!\\n\`)
}
`

/** Derives a valid function name from the directory's name. */
const nameOf = (directory: string): string =>
  basename(resolve(directory)).normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase()
    .replace(/[^a-z0-9]+/g, "-").slice(0, 63).replace(/^-|-$/g, "") || "hello"

const appMarkers = /^(?:Procfile|index\.html|go\.mod|(?:app|main|manage)\.py|(?:next|nuxt|vite|astro)\.config\.\w+)$/

const hasEntry = (directory: string): boolean =>
  (Entry.startScriptOf(directory) ?? Entry.findIn(directory) ?? Entry.findNested(directory)) !== undefined

const quote = (path: string): string => /^[\w./-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`

export const init = Effect.fn("Init.init")(
  function*(flags: { readonly directory: string | undefined; readonly json: boolean }) {
    const session = yield* Session
    const directory = flags.directory ?? "."
    const name = nameOf(directory)
    const attempt = <A>(run: () => Promise<A>): Effect.Effect<A, CommandError> =>
      Effect.tryPromise({
        try: run,
        catch: (cause) =>
          new CommandError({
            message: `cannot create a function in ${directory}: ${SystemError.explainFile(cause, directory)}`
          })
      })
    yield* attempt(() => mkdir(directory, { recursive: true }))
    const names = yield* attempt(() => readdir(directory))
    const existing = names.find((file) => file === "index.ts" || file === "function.json")
    if (existing !== undefined) {
      return yield* new CommandError({
        reason: "exists",
        message: `${join(directory, existing)} already exists, so no files were created`,
        remedy: `Choose another directory, or run the existing code with \`shoal dev ${quote(directory)}\`.`
      })
    }
    // A starter function would be deployed in place of an app that is already there.
    const hasApp = names.some((file) => appMarkers.test(file)) ||
      (yield* attempt(() => Promise.resolve(hasEntry(directory))))
    const settings = `${Formatter.formatJson(hasApp ? { name } : { name, main: "index.ts" }, { space: 2 })}\n`
    const contents = { ...hasApp ? {} : { "index.ts": handler }, "function.json": settings }
    for (const [file, text] of Object.entries(contents)) {
      yield* attempt(() => writeFile(join(directory, file), text, { flag: "wx" }))
    }
    const files = Object.keys(contents).map((file) => join(directory, file))
    const { current } = yield* Effect.orElseSucceed(Contexts.read, () => ({ current: Contexts.local }))
    const steps = [
      `created ${files.join(" and ")}${hasApp ? " for the existing app" : ""}`,
      `Run the function locally, reloading on every change:\n  shoal dev ${quote(directory)}`,
      `Call it from another terminal:\n  curl ${defaultServer}/function/${name}`,
      `Deploy it to a cluster:\n  shoal deploy ${quote(directory)}${current === Contexts.local ? " --server URL" : ""}`
    ]
    return yield* session.print(`${flags.json ? Formatter.formatJson({ name, files }) : steps.join("\n\n")}\n`)
  }
)
