/** Finds the names of a Worker's secrets in the files that `wrangler dev` would read. No value leaves this module. */
import * as Result from "effect/Result"
import * as FileTree from "../../bundler/FileTree.ts"
import * as EnvFile from "../deploy/EnvFile.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import type { Setting } from "./Setting.ts"

const maxMistakes = 100

/** Like Wrangler, it accepts `NAME: value`, and skips a malformed line. */
const namesIn = (draft: Draft, file: string): ReadonlyArray<string> => {
  // Without quotes, the last line of a key would pass for an assignment.
  const lines = Config.readLoosely(draft.path(file))
    .replace(/-----BEGIN [^]*?-----END [^-]*-----/g, (key) => key.replace(/.+/g, "")).split(/\r\n?|\n/)
    .map((line) => line.replace(/^(\s*(?:export\s+)?\w+):\s/, "$1="))
  for (let mistakes = 0; mistakes < maxMistakes; mistakes++) {
    const parsed = EnvFile.parse(lines.join("\n"))
    if (Result.isSuccess(parsed)) return Object.keys(parsed.success.variables)
    draft.note("todo", `${file}:${parsed.failure.line}`, `is skipped: ${parsed.failure.message}`)
    lines[parsed.failure.line - 1] = ""
  }
  draft.note("todo", file, `has too many mistakes to be read. Add its names to "secrets"`)
  return []
}

export const add = (draft: Draft, { secrets, vars }: Readonly<Record<"secrets" | "vars", Setting>>): void => {
  const isNew = (name: string): boolean => !draft.variables.has(name) && !vars.at(name).exists
  const existing = (...files: ReadonlyArray<string>) => files.filter((file) => FileTree.isFile(draft.path(file)))
  const stage = draft.stage ?? draft.defaultStage
  const suffixes = stage === undefined ? [""] : [`.${stage}`, ""]

  const required = secrets.at("required")
  for (const name of required.texts().filter(isNew)) draft.variables.add(required.source, name, undefined)

  const own = existing(...suffixes.map((suffix) => `.dev.vars${suffix}`)).slice(0, 1)
  for (const file of [...own, ...existing(".dev.vars.example")]) {
    for (const name of namesIn(draft, file).filter(isNew)) draft.variables.add(file, name, undefined)
  }
  if (own.length > 0) return

  // These files also configure Wrangler and the build, and a needless secret would fail the deploy.
  for (const file of existing(...suffixes.flatMap((suffix) => [`.env${suffix}`, `.env${suffix}.local`]))) {
    for (const name of namesIn(draft, file).filter(isNew)) draft.localVariables.set(name, file)
  }
}
