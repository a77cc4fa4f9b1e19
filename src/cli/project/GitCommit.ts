/** Labels a revision with the Git commit that it was deployed from. */
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"

const timeoutMs = 5000
const maxLength = 200

/** Returns undefined without Git, a repository or a commit, since a deploy needs none of them. */
export const git = (directory: string, ...args: ReadonlyArray<string>): Effect.Effect<string | undefined> =>
  Effect.callback((resume, signal) => {
    execFile(
      "git",
      ["--no-optional-locks", ...args],
      { cwd: directory, timeout: timeoutMs, signal },
      (error, stdout) => resume(Effect.succeed(error === null ? stdout.trim() : undefined))
    )
  })

/** Returns the hash and the subject. As in `git describe`, `-dirty` marks uncommitted changes. */
export const describe = Effect.fnUntraced(function*(directory: string) {
  const label = yield* git(directory, "log", "-1", "--no-show-signature", "--format=%h %s")
  if (label === undefined) return undefined
  const isClean = (yield* git(directory, "status", "--porcelain", ".")) === ""
  return (isClean ? label : label.replace(/^\w+/, "$&-dirty")).slice(0, maxLength).toWellFormed()
})
