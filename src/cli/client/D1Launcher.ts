/** Runs a command of the launcher that is deployed with a Worker, as `shoal run` would. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { Readable } from "node:stream"
import * as ShippedCode from "../../bundler/ShippedCode.ts"
import * as Config from "../../bundler/workerd/Config.ts"
import { endOfSql, planFile, script } from "../../contract/protocol/WorkerdLink.ts"
import { quote } from "../../contract/Scripts.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import * as TaskSchemas from "../../platform/api/TaskSchemas.ts"
import { CommandError } from "../Failure.ts"
import * as RunInput from "../input/RunInput.ts"
import * as ProgressStream from "./ProgressStream.ts"

export interface Target {
  readonly server: URL
  readonly name: string
  readonly database: string | undefined
}

interface Request {
  readonly action: "query" | "import" | "export"
  readonly sql: Iterable<string>
  readonly options?: Config.CommandOptions
  readonly onRead?: (bytes: number) => void
}

/** A deployed version whose plan has no `revision` has a launcher that cannot export, and would replay migrations. The
 * first line of the input replaces that launcher in the command's private copy of the app. */
const prelude = `IFS= read -r code && { grep -q '^{"revision":' ${planFile} || ` +
  `{ rm -f ${Config.launcherFile} && printf %b "$code" >${Config.launcherFile}; }; }`

const commandOf = ({ database = "" }: Target, { action, options = {} }: Request): string =>
  `${prelude} && sh ${script} ${action} ${quote(database)} ${quote(JSON.stringify(options))}`

function* inputOf(launcher: string, { onRead, sql }: Request): Generator<string> {
  yield `${launcher.replaceAll("\\", "\\\\").replaceAll("\n", "\\n")}\n`
  for (const chunk of sql) {
    onRead?.(Buffer.byteLength(chunk))
    yield chunk
  }
  yield endOfSql
}

/** Passes the command's output to `write` as it arrives. */
export const stream = Effect.fnUntraced(
  function*(target: Target, request: Request, write: (chunk: Buffer) => Effect.Effect<void, CommandError>) {
    const { name, server } = target
    const main = new URL("../../bundler/workerd/launcher/LauncherMain.ts", import.meta.url)
    const input = inputOf(yield* Effect.promise(() => ShippedCode.of(main)), request)
    const opened = yield* Deferred.make<{ readonly node: string; readonly id: string }>()
    const errors: Array<Buffer> = []

    const running = ProgressStream.send(
      server,
      AdminRequest.make("POST /system/functions/:name/run", {
        params: { name },
        payload: { command: commandOf(target, request), hasInput: true, unmasked: ["stdout"] }
      }),
      undefined,
      (event) => {
        if (event.event === "input") return Effect.asVoid(Deferred.succeed(opened, event))
        if (event.event !== "output") return Effect.void
        const chunk = Buffer.from(event.text ?? Buffer.from(event.base64 ?? "", "base64"))
        return event.stream === "stdout" ? write(chunk) : Effect.sync(() => void errors.push(chunk))
      }
    )
    const sending = Effect.flatMap(
      Deferred.await(opened),
      (task) => RunInput.pipe(server, name, task, Readable.from(input, { objectMode: false }), () => {})
    )
    const { read } = yield* Effect.raceFirst(running, Effect.andThen(sending, Effect.never))

    const { exitCode, message } = yield* read(TaskSchemas.Ran, `the ${request.action}`)
    if (exitCode === 0) return
    const cause = Buffer.concat(errors).toString().trim() || `its process ${message}`
    return yield* new CommandError({ message: `the ${request.action} failed: ${cause}` })
  }
)

/** Returns the command's JSON result. */
export const call = Effect.fnUntraced(function*<A>(target: Target, request: Request, reads: Schema.Codec<A>) {
  const chunks: Array<Buffer> = []
  yield* stream(target, request, (chunk) => Effect.sync(() => void chunks.push(chunk)))
  return yield* Effect.mapError(
    Schema.decodeEffect(Schema.fromJsonString(reads))(Buffer.concat(chunks).toString()),
    () => new CommandError({ message: `the ${request.action} succeeded, but its result cannot be read` })
  )
})
