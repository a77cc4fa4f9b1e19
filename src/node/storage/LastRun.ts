/** Records how a node's run ended, and reports crashes, which a supervisor's restart would otherwise hide.
 *
 * A process that is killed cannot record that, so the file `running` exists for as long as the node runs. It lists the
 * times of recent starts that found the file. After a shutdown, `left-behind` has a line for each `LeftBehind` item. */
import * as Clock from "effect/Clock"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as Background from "../../library/actor/Background.ts"
import * as Problems from "../../library/actor/Problems.ts"
import { LeftBehind } from "../../library/cluster/LeftBehind.ts"

/** This many crashes within `loopMs` fail `shoal doctor`. Fewer are a warning for `warnMs`. */
const threshold = 3
const loopMs = 600_000
const warnMs = 3_600_000

const report = (message: string, isWarning: boolean) =>
  Problems.report("node crashes", {
    check: "crashes",
    message,
    remedy:
      "Look for the cause in the node's stderr and the kernel's log. With systemd, run `journalctl -u shoal` and `journalctl -k`.",
    isWarning
  })

const attempt = (change: () => Promise<void>) =>
  Effect.catch(
    Effect.tryPromise(change),
    ({ cause }) => Effect.logWarning("cannot record the state of the node's process", cause)
  )

const trackCrashes = Effect.fnUntraced(function*(dataDir: string) {
  const file = Path.join(dataDir, "running")
  const now = yield* Clock.currentTimeMillis
  const found = yield* Effect.promise(() => Fs.readFile(file, "utf8").catch(() => undefined))
  const times = found === undefined ? [] : [...found.split(" ").map(Number), now].filter((at) => now - at < loopMs)
  yield* Effect.acquireRelease(
    attempt(() => Fs.writeFile(file, times.slice(-99).join(" "), { mode: 0o600 })),
    () => attempt(() => Fs.rm(file, { force: true }))
  )
  if (times.length === 0) return
  const restartTime = DateTime.formatIso(DateTime.makeUnsafe(now))
  const last = `the node restarted at ${restartTime} after a crash, a kill or a power loss`
  yield* Background.once(
    "crash report",
    Effect.gen(function*() {
      if (times.length >= threshold) {
        yield* report(`the node crashed or was killed ${times.length} times within ${loopMs / 60_000} minutes`, false)
        yield* Effect.sleep(loopMs)
      }
      yield* report(last, true)
      yield* Effect.delay(Problems.resolve("node crashes"), warnMs)
    })
  )
})

/** The data directory must be locked. */
export const layer = (dataDir: string): Layer.Layer<never> =>
  Layer.effect(LeftBehind)(Effect.andThen(
    trackCrashes(dataDir),
    Effect.acquireRelease(
      Effect.sync(() => new Set<string>()),
      (items) =>
        attempt(() =>
          Fs.writeFile(Path.join(dataDir, "left-behind"), [...items].map((each) => `${each}\n`), { mode: 0o600 })
        )
    )
  ))
