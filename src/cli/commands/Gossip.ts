/** `shoal event`, `shoal query`, `shoal tags` and `shoal join`. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Schemas from "../../admin/GossipSchemas.ts"
import * as MemberFilter from "../../admin/MemberFilter.ts"
import * as DurationText from "../../os/DurationText.ts"
import * as Client from "../Client.ts"
import { CommandError, UsageError } from "../Failure.ts"
import { Session } from "../Session.ts"
import * as Table from "../Table.ts"
import * as Inspect from "./Inspect.ts"

type List = ReadonlyArray<string>

interface MessageFlags extends Inspect.Flags {
  readonly name: string
  readonly payload: string | undefined
  readonly jsonPayload: boolean
}

/** Sends a POST request, or a GET request if `body` is undefined, and prints the response. */
const call = Effect.fnUntraced(function*<A, I>(
  flags: Inspect.Flags,
  { body, path, waitMs = 0 }: { readonly path: string; readonly body: unknown; readonly waitMs?: number },
  schema: Schema.Codec<A, I>,
  render: (response: A) => List
) {
  const { env, print } = yield* Session
  const server = yield* Client.serverUrl(flags.server, env)
  const request: Client.Request = body === undefined
    ? { method: "GET", path }
    : { method: "POST", path, body: Formatter.formatJson(body), contentType: "application/json" }
  const value = yield* Effect.mapError(
    Client.json(server, request, waitMs + 15_000),
    (error) =>
      error.answer?.["reason"] === "not-found"
        ? new CommandError({
          message: `${server.origin} does not support this command; upgrade the node to Shoal 0.3.0 or later`
        })
        : error
  )
  const response = yield* Inspect.decode(schema, value, path)
  const lines = flags.json ? [Formatter.formatJson(value, { space: 2 })] : render(response).map(Table.clean)
  yield* print(lines.map((line) => `${line}\n`).join(""))
  return response
})

const usage = (message: string): UsageError => new UsageError({ message })

const parseTags = (pairs: List) => Effect.mapError(Effect.fromResult(MemberFilter.parseTags(pairs)), usage)

const parsePayload = ({ jsonPayload, payload = "" }: MessageFlags): Effect.Effect<Schema.Json, UsageError> =>
  jsonPayload
    ? Effect.mapError(
      Schema.decodeEffect(Schema.fromJsonString(Schema.Json))(payload),
      () => usage("--json-payload: the payload is not valid JSON")
    )
    : Effect.succeed(payload)

export const event = Effect.fn("Gossip.event")(function*(flags: MessageFlags) {
  const body = { name: flags.name, payload: yield* parsePayload(flags) }
  yield* call(flags, { path: "/system/events", body }, Schemas.Published, ({ name }) => [`sent event ${name}`])
})

/** Prefixes every line with the name of the responding member, so that the output is easy to filter. */
const renderResponses = ({ responses }: typeof Schemas.QueryResults.Type): List =>
  responses.flatMap(({ member, value }) =>
    (typeof value === "string" ? value : Formatter.formatJson(value)).split(/\r?\n/)
      .map((line) => `${member}: ${line.replaceAll("\t", " ")}`)
  )

export const query = Effect.fn("Gossip.query")(function*(
  flags: MessageFlags & { readonly tag: List; readonly node: List; readonly timeout: string | undefined }
) {
  const { name, node, timeout = "5s" } = flags
  const timeoutMs = Duration.toMillis(Option.getOrElse(DurationText.parse(timeout), () => Duration.infinity))
  if (timeoutMs > Schemas.maxTimeoutMs) {
    return yield* usage(`--timeout: "${timeout}" must be a duration of up to 5m, such as 500ms or 30s`)
  }
  const filters = { tags: yield* parseTags(flags.tag), ...(node.length === 0 ? {} : { members: node }) }
  const body = { name, payload: yield* parsePayload(flags), timeoutMs, ...filters }
  const request = { path: "/system/queries", body, waitMs: timeoutMs }
  const { missing, responses } = yield* call(flags, request, Schemas.QueryResults, renderResponses)
  const summary = [
    `${responses.length} of ${responses.length + missing.length} members responded`,
    ...Array.from(
      Map.groupBy(missing, ({ message }) => message),
      ([message, group]) => Table.clean(`${group.map(({ member }) => member).join(", ")}: ${message}`)
    )
  ].join("\n")
  const hasFailures = missing.some(({ reason }) => reason !== "no-handler")
  if (hasFailures || responses.length === 0) {
    const remedy = hasFailures ? {} : { remedy: `Start members with --on query:${name}=COMMAND.` }
    return yield* new CommandError({ message: summary, printed: flags.json, ...remedy })
  }
  if (!flags.json) yield* (yield* Session).printError(`${summary}\n`)
})

export const tags = Effect.fn("Gossip.tags")(
  function*(flags: Inspect.Flags & { readonly set: List; readonly delete: List }) {
    const isChange = flags.set.length + flags.delete.length > 0
    const body = isChange ? { set: yield* parseTags(flags.set), delete: flags.delete } : undefined
    yield* call(
      flags,
      { path: "/system/tags", body },
      Schemas.Tags,
      ({ tags }) => Object.entries(tags).map((pair) => pair.join("="))
    )
  }
)

export const join = Effect.fn("Gossip.join")(
  function*({ addresses, ...flags }: Inspect.Flags & { readonly addresses: List }) {
    if (addresses.length === 0) return yield* usage("specify a member's gossip address, such as 127.0.0.1:7946")
    yield* call(flags, { path: "/system/join", body: { addresses } }, Schemas.Join, () => [
      `joining ${addresses.join(", ")} in the background; \`shoal members\` shows the result`
    ])
  }
)
