/** Forwards the standard input of `shoal run` to its command, and gives the command a terminal through `script`. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { fstatSync } from "node:fs"
import type { Readable } from "node:stream"
import { ReadStream } from "node:tty"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as TaskSchemas from "../../platform/admin/TaskSchemas.ts"
import { quote } from "../../platform/functions/Scripts.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as OldNodes from "../client/OldNodes.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import { CommandError } from "../Failure.ts"
import { Session } from "../Session.ts"

export interface Flags {
  readonly tty?: boolean
  readonly noInput?: boolean
}

interface Target {
  readonly node: string
  readonly id: string
}

/** Each piece takes a round trip, so whatever has arrived in the meantime is sent together. */
const maxPieceBytes = 1024 * 1024

/** Whether stdin is a pipe or a file, as opposed to a terminal or /dev/null. */
const isRedirected = (stdin: Readable): boolean =>
  "fd" in stdin && typeof stdin.fd === "number" && !fstatSync(stdin.fd).isCharacterDevice()

const withTerminal = (line: string, { env, terminal }: Session["Service"]): string => {
  const inner = `stty rows ${terminal.rows() || 24} cols ${terminal.columns() || 80}; ${line}`
  return `TERM=${quote(env["TERM"] ?? "xterm")} SHELL=\${BASH:-/bin/sh} exec script -qefc ${quote(inner)} /dev/null`
}

const send = Effect.fnUntraced(
  function*(server: URL, params: { readonly name: string }, { id, node }: Target, stdin: Readable) {
    const write = (data: Buffer) =>
      AdminClient.call(server, "POST /system/functions/:name/input", {
        params,
        payload: { id, node, base64: data.toString("base64") },
        reads: TaskSchemas.Written,
        timeout: "1 day" // The command may be slow to read.
      })
    const unreadable = (cause: unknown) => new CommandError({ message: `cannot read stdin: ${String(cause)}` })
    // Ending this iterator would wait for the next input, so the stream is destroyed instead.
    const chunks: AsyncIterator<Buffer> = stdin[Symbol.asyncIterator]()
    yield* Stream.fromAsyncIterable({ [Symbol.asyncIterator]: () => ({ next: () => chunks.next() }) }, unreadable).pipe(
      Stream.buffer({ capacity: maxPieceBytes / 65_536 }),
      Stream.chunks,
      Stream.map((pieces) => Buffer.concat(pieces)),
      Stream.concat(Stream.succeed(Buffer.alloc(0))),
      Stream.runForEachWhile((data) => Effect.map(write(data), ({ isOpen }) => isOpen))
    )
  }
)

/** Returns the request's payload, and `forward`, which starts to send the input. If that fails, so does `failed`, because
 * the command must not mistake part of its input for all of it. */
export const make = Effect.fnUntraced(function*(
  server: URL,
  params: { readonly name: string },
  { line, noInput = false, tty = false }: Flags & { readonly line: string }
) {
  const [session, scope, failure] = [yield* Session, yield* Effect.scope, yield* Deferred.make<never, CommandError>()]
  const stdin = noInput ? undefined : session.input()
  const check = OldNodes.reject(server, "forwarding input", FeatureLevel.v3)
  const hasInput = stdin !== undefined && (tty
    ? yield* Effect.as(check, true)
    : isRedirected(stdin) && (yield* Effect.matchEffect(check, {
      onSuccess: () => Effect.succeed(true),
      onFailure: ({ message }) =>
        Effect.as(DeployReport.warn(`the command's input is empty, because ${message}`), false)
    })))
  const forward = (target: Target) =>
    Effect.gen(function*() {
      if (stdin === undefined) return
      if (stdin instanceof ReadStream) stdin.setRawMode(true)
      yield* Effect.addFinalizer(() =>
        Effect.sync(() => void (stdin instanceof ReadStream ? stdin.setRawMode(false) : stdin).destroy())
      )
      yield* Effect.forkScoped(
        Effect.catch(send(server, params, target, stdin), (error) => Deferred.fail(failure, error))
      )
    }).pipe(Scope.provide(scope))
  if (!hasInput && stdin instanceof ReadStream) {
    yield* session.printError("hint: to type into the command, pass --tty\n")
  }
  return {
    payload: { command: tty ? withTerminal(line, session) : line, hasInput: hasInput || undefined },
    forward,
    failed: Deferred.await(failure)
  }
})
