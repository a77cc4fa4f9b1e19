import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { mkdtempSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterAll } from "vitest"
import * as Starter from "../../src/hooks/Starter.ts"
import { isRunning } from "../cli/fixtures/Spawned.ts"
import { waitUntil } from "../tools/Waiting.ts"

const folder = mkdtempSync(join(tmpdir(), "shoal-handlers-"))
afterAll(() => rmSync(folder, { recursive: true, force: true }))

const run = (command: string, stdin = "") =>
  Effect.scoped(
    Effect.flatMap(Starter.make(), (execute) =>
      execute(command, { stdin, variables: { FOLDER: folder, NAME: "$(false)" } }))
  )

const pids = (file: string, count: number) =>
  waitUntil(file, () => {
    const lines = readFileSync(join(folder, file), "utf8").trim().split("\n")
    return lines.length === count && lines.map(Number)
  })

const isGone = (pid: number): boolean => {
  try {
    // What has ended may wait for process 1 to ask for it.
    return !isRunning(pid) || readFileSync(`/proc/${pid}/stat`, "latin1").includes(") Z ")
  } catch {
    return true
  }
}

describe("A run of a handler", () => {
  it.live("gets input and variables, as text and never as code", () =>
    Effect.gen(function*() {
      const stdin = `${"$(false) `false` ; exit 3 ".repeat(10_000)}\n`
      assert.isUndefined(yield* run("cat > \"$FOLDER/input\" && [ \"$NAME\" = '$(false)' ]", stdin))
      assert.strictEqual(readFileSync(join(folder, "input"), "utf8"), stdin)
    }))

  it.live("need not read its input", () =>
    Effect.gen(function*() {
      assert.isUndefined(yield* run("exec true", "x".repeat(1_000_000)))
    }))

  const failures: ReadonlyArray<readonly [command: string, problem: RegExp, remedy: RegExp]> = [
    ["./no-such-handler.sh", /not found/, /path, from \//],
    ["/etc/passwd", /cannot be executed/, /chmod/],
    ["exit 3", /exit code 3/, /by hand/],
    ["kill -9 $$", /SIGKILL/, /by hand/],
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

  it.live("says what it wrote last", () =>
    Effect.gen(function*() {
      const trouble = yield* run("echo first; printf 'no route\\033[0m\\tto host\\n\\n' >&2; exit 1")
      assert.strictEqual(trouble?.output, "no route [0m to host")
    }))

  it.live("lasts as long as the work in its background", () =>
    Effect.gen(function*() {
      assert.isUndefined(yield* run("(sleep 0.3; echo done > \"$FOLDER/late\") > /dev/null 2>&1 &"))
      assert.strictEqual(readFileSync(join(folder, "late"), "utf8"), "done\n")
    }))

  it.live("is ended with everything that it started, also when that does not want to", () =>
    Effect.gen(function*() {
      const started = "echo $$ >> \"$FOLDER/pids\""
      const stubborn = `trap '' TERM; ${started}; while true; do sleep 0.1; done`
      const running = yield* Effect.forkChild(run(`${started}; sh -c '${stubborn.replaceAll("'", "'\\''")}' & wait`))
      const all = yield* Effect.promise(() => pids("pids", 2))
      yield* Fiber.interrupt(running)
      assert.isTrue(all.every(isGone))
    }))
})
