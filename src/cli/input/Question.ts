/** Asks the user to confirm a destructive command. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { readFileSync } from "node:fs"
import process from "node:process"
import { createInterface } from "node:readline"
import * as Tty from "node:tty"
import * as SystemError from "../../os/SystemError.ts"
import { Session } from "../Session.ts"

/** Whether the command runs in a terminal that can answer. */
export const canAsk: Effect.Effect<boolean, never, Session> = Effect.map(
  Session,
  ({ input, terminal }) => terminal.interactive && "isTTY" in input()
)

/** Whether the command runs in the background of its terminal, where reading would suspend it. Only Linux tells. */
export const isInBackground: Effect.Effect<boolean> = Effect.try(() => {
  const [, , group, , , foreground] = readFileSync("/proc/self/stat", "utf8").replace(/.*\) /s, "").split(" ")
  return Number(foreground) > 0 && foreground !== group
}).pipe(Effect.orElseSucceed(() => false))

/** Long enough for the event loop to poll the terminal. */
const pollTime = "50 millis"

/** Whether a line is already waiting in the terminal, as when a script is piped into a shell. The line stays unread: without
 * room in its buffer, a stream only reports that there is input. */
export const hasPendingInput: Effect.Effect<boolean, never, Session> = Effect.gen(function*() {
  const stdin = (yield* Session).input()
  if (!(stdin instanceof Tty.ReadStream)) return false

  const onread = { buffer: Buffer.alloc(0), callback: () => true }
  const probe = yield* Effect.acquireRelease(
    Effect.sync(() => new Tty.ReadStream(0, { onread })),
    (stream) => Effect.sync(() => stream.destroy())
  )
  const isReadable = Effect.callback<boolean>((resume) => {
    probe.on("error", (error) => resume(Effect.succeed(SystemError.codeOf(error) === "ENOBUFS"))).resume()
  })
  return yield* Effect.timeoutOrElse(isReadable, { duration: pollTime, orElse: () => Effect.succeed(false) })
}).pipe(Effect.scoped)

/** Prints the question, and returns whether the answer is yes. Returns `None` if no key is pressed within `patience`. An
 * answer that is begun but not finished in twice that time is no. */
export const confirm = Effect.fnUntraced(function*(question: string, patience: Duration.Input = "Infinity") {
  const { input, printError } = yield* Session
  const stdin = input()
  const prompt = `${question} [y/N] `

  // Only in raw mode does a key arrive before Enter.
  const isRaw = "setRawMode" in stdin
  const reader = yield* Effect.acquireRelease(
    Effect.sync(() =>
      createInterface({ input: stdin, prompt, terminal: isRaw, ...isRaw && { output: process.stderr } })
    ),
    (opened) => Effect.sync(() => opened.close())
  )
  // A terminal whose input has already ended delivers a null byte.
  let isAttended = false
  const onData = (chunk: unknown): void => void (isAttended ||= String(chunk).replaceAll("\0", "") !== "")
  yield* Effect.acquireRelease(
    Effect.sync(() => stdin.on("data", onData)),
    () => Effect.sync(() => stdin.off("data", onData))
  )
  yield* isRaw ? Effect.sync(() => reader.prompt()) : printError(prompt)

  // Ctrl-C and Ctrl-D close the reader.
  const line = Effect.promise(() => reader[Symbol.asyncIterator]().next())
  const answer = line.pipe(
    Effect.tap(({ done }) => done === true ? printError("\n") : Effect.void),
    Effect.map(({ value }) => Option.some(/^y(es)?$/i.test(String(value).trim())))
  )
  const abandoned = Effect.delay(Effect.succeedSome(false), patience)
  const unattended = Effect.delay(Effect.suspend(() => isAttended ? abandoned : Effect.succeedNone), patience)
  return yield* Effect.raceFirst(answer, unattended)
}, Effect.scoped)
