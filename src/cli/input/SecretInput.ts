/** Reads confidential text from a pipe, a file or a prompt that does not echo. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { createInterface } from "node:readline"
import type { Readable } from "node:stream"
import * as HttpBody from "../../os/net/HttpBody.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as SecretValue from "../../platform/secrets/SecretValue.ts"
import { CommandError } from "../Failure.ts"
import { Session } from "../Session.ts"

/** The input can be four times as large as the decoded value if it is UTF-16 with CRLF line endings. */
const maxInputBytes = 4 * SecretValue.maxBytes + 8
/** Lines that arrive within this interval of each other are treated as one multi-line paste. */
const pasteMs = 100

const invalid = (what: string, problem: string): CommandError =>
  new CommandError({ reason: "bad-value", message: `cannot use ${what}: ${problem}` })

/** Normalizes line endings, and removes the trailing newlines that `echo` and editors add to a single line. Several
 * lines are a file, such as an SSH key, which needs its last one. */
const clean = (text: string, what: string): Effect.Effect<string, CommandError> => {
  const lines = text.split(/\r\n?|\n/)
  const value = lines.findLastIndex((line) => line !== "") > 0 ? lines.join("\n") : lines[0] ?? ""
  const problem = SecretValue.findProblem(value)
  return problem === undefined ? Effect.succeed(value) : Effect.fail(invalid(what, problem))
}

/** Reads a whole stream. `what` names the stream in errors. */
export const fromStream = Effect.fnUntraced(function*(open: () => Readable, what: string) {
  const unreadable = (cause: unknown): CommandError => invalid(what, SystemError.explainFile(cause, what))
  const source = yield* Effect.try({ try: open, catch: unreadable })
  const bytes = yield* HttpBody.read(Stream.fromAsyncIterable<Uint8Array, CommandError>(source, unreadable), {
    maxBytes: maxInputBytes,
    tooLarge: () => invalid(what, SecretValue.tooLarge)
  })
  const text = TextFile.decode(bytes)
  return yield* text === undefined ? invalid(what, SecretValue.notText) : clean(text, what)
})

const prompt = Effect.fnUntraced(function*(input: Readable, label: string) {
  const { printError } = yield* Session
  // Without an output stream, readline supports line editing but echoes nothing.
  const reader = yield* Effect.acquireRelease(
    Effect.sync(() => createInterface({ input, terminal: true, historySize: 0 })),
    (reader) => Effect.andThen(Effect.sync(() => reader.close()), printError("\n"))
  )
  yield* Effect.forkScoped(printError(`${label} (hidden): `))
  return yield* Effect.callback<string, CommandError>((resume) => {
    const lines: Array<string> = []
    let timer: NodeJS.Timeout | undefined
    const finish = () => resume(clean([...lines, reader.line].join("\n"), "the input"))
    reader.on("line", (line) => {
      lines.push(line)
      // oxlint-disable-next-line effecttsgo/global-timers -- readline reports lines through callbacks
      timer = timer?.refresh() ?? setTimeout(finish, pasteMs)
    })
    reader.on("close", finish)
    reader.on("SIGINT", () => resume(Effect.fail(new CommandError({ message: "canceled; nothing was changed" }))))
  })
}, Effect.scoped)

/** Prompts with `label` if stdin is a terminal, and otherwise reads all of stdin. */
export const read = Effect.fnUntraced(function*(label: string) {
  const input = (yield* Session).input()
  return yield* "isTTY" in input && input.isTTY === true ? prompt(input, label) : fromStream(() => input, "stdin")
})
