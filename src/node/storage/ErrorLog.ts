/** Keeps warnings, errors and failed requests in the data directory, as JSON lines.
 *
 * Each class of line has its own pair of files, so that a scanner's 404s cannot push out errors. Lines are written once
 * a second, or every five seconds during a series of the node's own warnings. Warnings and errors are flushed, so
 * that they can explain a crash of the machine, but requests are not.
 * Invariants: M5 (the files and the pending lines are bounded). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as Background from "../../library/actor/Background.ts"
import * as Problems from "../../library/actor/Problems.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as Line from "../../platform/telemetry/logs/Line.ts"
import type { Archive } from "../../platform/telemetry/logs/LogStore.ts"

const classes = ["errors", "warnings", "server-errors", "client-errors"] as const
type Class = typeof classes[number]

const maxFileBytes = 2 * 1024 * 1024
/** Limits the characters of each class that wait to be written. */
const maxPending = 256 * 1024
/** The last space on the disk is left to the data. */
const minFreeBytes = 32 * 1024 * 1024
const linesPerTurn = 500

const decode = Schema.decodeOption(Schema.fromJsonString(Line.Line))

const classOf = ({ level, request }: Line.Line): Class =>
  request === undefined
    ? (level === "error" ? "errors" : "warnings")
    : level === "error"
    ? "server-errors"
    : "client-errors"

const classesOf = ({ level, status }: Line.Filter): ReadonlyArray<Class> => {
  const isSevere = level === "error" || status?.startsWith("5") === true
  return (status === undefined ? ["errors", "warnings"] as const : ["server-errors", "client-errors"] as const)
    .slice(0, isSevere ? 1 : 2)
}

const readText = (path: string) => Effect.promise(() => Fs.readFile(path, "utf8").catch(() => ""))

/** Skips a line that a crash has cut short. */
const parse = Effect.fnUntraced(function*(text: string, filter: Line.Filter) {
  const lines: Array<Line.Line> = []
  const word = filter.callId ?? filter.function ?? ""
  for (const [at, json] of text.split("\n").entries()) {
    const line = json.includes(word) ? Option.getOrUndefined(decode(json)) : undefined
    if (line !== undefined && Line.matches(filter, line)) lines.push(line)
    if (at % linesPerTurn === 0) yield* Effect.yieldNow
  }
  return lines
})

export interface ErrorLog extends Archive {
  /** Writes the lines. The data directory must be locked. */
  readonly layer: Layer.Layer<never>
}

export const make = (dataDir: string): ErrorLog => {
  const folder = Path.join(dataDir, "logs")
  /** `CLASS.since` holds the time before which lines have been deleted. */
  const pathOf = (name: Class, suffix: "jsonl" | "old.jsonl" | "since") => Path.join(folder, `${name}.${suffix}`)
  const pending = new Map(classes.map((name) => [name, { text: "", lost: 0 }]))
  const hasPending = Latch.makeUnsafe()
  const isUrgent = Latch.makeUnsafe()
  const turn = Semaphore.makeUnsafe(1)

  const append = async (name: Class, text: string): Promise<void> => {
    const file = pathOf(name, "jsonl")
    const old = pathOf(name, "old.jsonl")
    await Fs.mkdir(folder, { recursive: true, mode: 0o700 })
    const { bavail, bsize } = await Fs.statfs(folder)
    if (bavail * bsize < minFreeBytes) throw Object.assign(new Error("the disk is nearly full"), { code: "ENOSPC" })
    // The first line break ends any line that an earlier write left incomplete.
    await Fs.appendFile(file, `\n${text}`, { mode: 0o600, flush: name === "errors" || name === "warnings" })
    if ((await Fs.stat(file)).size < maxFileBytes) return
    const deleted = await Fs.stat(old).catch(() => undefined)
    if (deleted !== undefined) await Fs.writeFile(pathOf(name, "since"), `${Math.ceil(deleted.mtimeMs)}`)
    await Fs.rename(file, old)
  }

  const flush = Effect.validate(pending, ([name, part]) => {
    const { text } = part
    return text === "" ? Effect.void : Effect.map(
      Effect.tryPromise(() => append(name, text)),
      () => void (part.text = part.text.slice(text.length))
    )
  }).pipe(
    Problems.track("error log", ([{ cause }]) => ({
      check: "logs",
      message: `cannot save the log: ${SystemError.explainFile(cause, folder)}`,
      remedy: "Check the free space and the permissions of the data directory.",
      isWarning: true
    })),
    // The lines are still pending, so the next round retries them.
    Effect.catch(() => Effect.asVoid(hasPending.open)),
    Semaphore.withPermit(turn),
    Effect.uninterruptible
  )

  /** Records since when the log is complete, because the node may have run in this directory without one. */
  const markStart = Effect.flatMap(Clock.currentTimeMillis, (now) =>
    Effect.ignore(Effect.tryPromise(async () => {
      await Fs.mkdir(folder, { recursive: true, mode: 0o700 })
      const since = await Fs.access(Path.join(dataDir, "membership/members")).then(() => now, () => 0)
      // The first write fails from the second start on.
      for (const name of classes) await Fs.writeFile(pathOf(name, "since"), `${since}`, { flag: "wx", mode: 0o600 })
    })))

  return {
    write: (line) => {
      const part = pending.get(classOf(line))
      if (part === undefined) return
      if (part.text.length > maxPending) return void part.lost++
      part.text += `${JSON.stringify(part.lost === 0 ? line : { ...line, lost: part.lost + (line.lost ?? 0) })}\n`
      part.lost = 0
      hasPending.openUnsafe()
      if (line.function !== undefined || classOf(line) !== "warnings") isUrgent.openUnsafe()
    },
    read: Effect.fnUntraced(function*(filter) {
      const lists = new Array<ReadonlyArray<Line.Line>>()
      const starts = [0]
      for (const name of classesOf(filter)) {
        starts.push(Number(yield* readText(pathOf(name, "since"))) || 0)
        for (const suffix of ["old.jsonl", "jsonl"] as const) {
          lists.push(yield* parse(yield* readText(pathOf(name, suffix)), filter))
        }
      }
      return { lines: lists.flat(), since: Math.max(...starts) }
    }, (reading) => Effect.andThen(flush, turn.withPermit(reading))),
    layer: Layer.effectDiscard(Effect.all([
      markStart,
      Effect.addFinalizer(() => flush),
      Background.fork(
        "error log",
        Effect.forever(Effect.all([
          hasPending.await,
          Effect.sleep("1 second"),
          hasPending.close,
          isUrgent.close,
          flush,
          // Every node warns about each suspected member, which happens most when the cluster is already overloaded.
          Effect.timeoutOption(isUrgent.await, "4 seconds")
        ])),
        { wake: hasPending }
      )
    ]))
  }
}
