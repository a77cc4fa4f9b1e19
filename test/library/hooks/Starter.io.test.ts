import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { mkdtempSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterAll } from "vitest"
import * as Starter from "../../../src/library/hooks/Starter.ts"
import { isRunning } from "../../cli/fixtures/Spawned.ts"
import { waitUntil } from "../../tools/Waiting.ts"

const folder = mkdtempSync(join(tmpdir(), "shoal-handlers-"))
afterAll(() => rmSync(folder, { recursive: true, force: true }))

const run = (command: string, stdin = "") =>
  Effect.scoped(
    Effect.flatMap(
      Starter.make(),
      (execute) => execute(command, { stdin, variables: { FOLDER: folder, NAME: "$(false)" } })
    )
  )

const pids = (file: string, count: number) =>
  waitUntil(file, () => {
    const lines = readFileSync(join(folder, file), "utf8").trim().split("\n")
    return lines.length === count && lines.map(Number)
  })

const isGone = (pid: number): boolean => {
  try {
    // An exited process may remain a zombie until PID 1 reaps it.
    return !isRunning(pid) || readFileSync(`/proc/${pid}/stat`, "latin1").includes(") Z ")
  } catch {
    return true
  }
}

describe("A handler command", () => {
  it.live("receives stdin and variables as data, never as code", () =>
    Effect.gen(function*() {
      const stdin = `${"$(false) `false` ; exit 3 ".repeat(10_000)}\n`
      assert.isUndefined(yield* run("cat > \"$FOLDER/input\" && [ \"$NAME\" = '$(false)' ]", stdin))
      assert.strictEqual(readFileSync(join(folder, "input"), "utf8"), stdin)
    }))

  it.live("can open its output streams by name", () =>
    Effect.gen(function*() {
      const failure = yield* run("echo first > /dev/stdout && echo last > /dev/stderr && exit 3")
      assert.strictEqual(failure?.problem, "exited with code 3")
    }))

  it.live("need not read its input", () =>
    Effect.gen(function*() {
      assert.isUndefined(yield* run("exec true", "x".repeat(1_000_000)))
    }))

  const failures: ReadonlyArray<readonly [command: string, problem: RegExp, remedy: RegExp]> = [
    ["./no-such-handler.sh", /not found/, /absolute path, or one relative to \//],
    ["/etc/passwd", /cannot be executed/, /chmod/],
    ["exit 3", /exited with code 3/, /manually/],
    ["kill -9 $$", /SIGKILL/, /manually/],
    ["yes", /more than 1 MiB/, /to a file/]
  ]
  for (const [command, problem, remedy] of failures) {
    it.live(`that is \`${command}\` fails with the cause and a remedy`, () =>
      Effect.gen(function*() {
        const trouble = yield* run(command)
        assert.match(trouble?.problem ?? "", problem)
        assert.match(trouble?.remedy ?? "", remedy)
      }))
  }

  it.live("reports its last line of output", () =>
    Effect.gen(function*() {
      const trouble = yield* run("echo first; printf 'no route\\033[0m\\tto host\\n\\n' >&2; exit 1")
      assert.strictEqual(trouble?.output, "no route [0m to host")
    }))

  it.live("lasts until its background jobs finish", () =>
    Effect.gen(function*() {
      assert.isUndefined(yield* run("(sleep 0.3; echo done > \"$FOLDER/late\") > /dev/null 2>&1 &"))
      assert.strictEqual(readFileSync(join(folder, "late"), "utf8"), "done\n")
    }))

  it.live("is killed along with its children, even if they ignore SIGTERM", () =>
    Effect.gen(function*() {
      const started = "echo $$ >> \"$FOLDER/pids\""
      const stubborn = `trap '' TERM; ${started}; while true; do sleep 0.1; done`
      const running = yield* Effect.forkChild(run(`${started}; sh -c '${stubborn.replaceAll("'", "'\\''")}' & wait`))
      const all = yield* Effect.promise(() => pids("pids", 2))
      yield* Fiber.interrupt(running)
      assert.isTrue(all.every(isGone))
    }))
})
