/** Asks the user to confirm a destructive command. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { readFileSync } from "node:fs"
import process from "node:process"
import { createInterface } from "node:readline"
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

/** Prints the question, and returns whether the answer is yes. No answer within `patience` is no. */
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
  yield* isRaw ? Effect.sync(() => reader.prompt()) : printError(prompt)

  // Ctrl-C and Ctrl-D close the reader.
  const line = Effect.promise(() => reader[Symbol.asyncIterator]().next())
  const answer = yield* Effect.timeoutOption(line, patience)
  if (Option.isSome(answer) && answer.value.done !== true) return /^y(es)?$/i.test(answer.value.value.trim())

  yield* printError("\n")
  return false
}, Effect.scoped)
