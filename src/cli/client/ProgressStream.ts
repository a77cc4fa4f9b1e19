/** Sends an admin request that may take long, and prints its progress and the output of its commands. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type * as AdminRequest from "../../platform/api/AdminRequest.ts"
import { Progress } from "../../platform/api/TaskSchemas.ts"
import { CommandError } from "../Failure.ts"
import * as LogText from "../output/LogText.ts"
import { Session } from "../Session.ts"
import * as AdminClient from "./AdminClient.ts"
import * as Client from "./Client.ts"

type Event = Exclude<Progress, { readonly event: "result" }>
type Printer = (event: Event) => Effect.Effect<void, CommandError, Session>

const decode = Schema.decodeOption(Schema.fromJsonString(Progress))

/** Prints steps on stderr. Output goes there too, unless `usesStdout` is set and the command wrote it to stdout. */
export const print = (event: Event, usesStdout = false): Effect.Effect<void, never, Session> =>
  Effect.flatMap(Session, ({ print, printError, terminal }) => {
    // Erase the progress line, which shares the terminal.
    const erase = terminal.interactive && !usesStdout ? "\r\u001b[K" : ""
    if (event.event === "input") return Effect.void
    if (event.event === "step") return Effect.andThen(print(erase), printError(`${LogText.clean(event.message)}\n`))
    const data = event.text ?? Buffer.from(event.base64 ?? "", "base64")
    if (usesStdout && event.stream === "stdout") return print(data)
    return Effect.andThen(print(erase), printError(data.toString()))
  })

const lost = ({ origin }: URL): CommandError =>
  new CommandError({
    reason: "no-answer",
    message: `lost contact with ${origin} before the request finished; a node stops the commands of such a request`,
    remedy: "`shoal versions NAME` shows which version is live. Use another node with --server URL."
  })

/** Like `AdminClient.send`, but `silence` limits only the time between two messages from the node. */
export const send = Effect.fnUntraced(function*<R extends AdminRequest.Route>(
  server: URL,
  request: AdminRequest.AdminRequest<R>,
  silence: Duration.Input = "40 seconds",
  onEvent: Printer = print
) {
  const timeout = { duration: silence, orElse: () => Effect.fail(lost(server)) }
  const path = `${request.path}${request.path.includes("?") ? "&" : "?"}stream=true`
  const opening = Client.open(server, { ...request, path })
  const message = yield* Effect.timeoutOrElse(opening, timeout)
  if (message.headers["content-type"] !== "application/x-ndjson") {
    return yield* AdminClient.parse(server, request, yield* Effect.timeoutOrElse(Client.read(message), timeout))
  }
  const result = yield* Client.streamBody(message).pipe(
    Stream.timeout(silence),
    Stream.mapError(() => lost(server)),
    Stream.decodeText,
    Stream.splitLines,
    Stream.flatMap((line) => Stream.fromIterable(Option.toArray(decode(line)))),
    Stream.tap((event) => event.event === "result" ? Effect.void : onEvent(event)),
    Stream.filter((event) => event.event === "result"),
    Stream.runHead
  )
  if (Option.isNone(result)) return yield* lost(server)
  const body = new TextEncoder().encode(Formatter.formatJson(result.value.body))
  return yield* AdminClient.parse(server, request, { status: result.value.status, headers: message.headers, body })
})
