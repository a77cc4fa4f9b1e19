/** Serves an `RpcGroup`. RPC over HTTP reports every outcome under status 200, so the route tells the platform which
 * ones are failures. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import type * as Rpc from "effect/rpc/Rpc"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as RpcServer from "effect/rpc/RpcServer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as JobHeaders from "../../contract/protocol/JobHeaders.ts"
import * as ScheduledCall from "../../contract/protocol/ScheduledCall.ts"
import * as Defaults from "./Defaults.ts"
import * as Reporting from "./Reporting.ts"
import * as Triggers from "./Triggers.ts"

type Response = HttpServerResponse.HttpServerResponse

/** More than the gateway passes to a job's callback. */
const maxKeptLength = 2 * 1024 * 1024
const died = "a procedure failed with a defect; see its logs"
const notForJobs = "the body has no RPC request; handle such work with Job or Functions.layerScheduled"
const notForSchedules = "a scheduled run has no RPC request; handle it with Functions.layerScheduled. To keep the " +
  "function warm, replace the schedule with --min-instances"

const parse = /* @__PURE__ */ Schema.decodeUnknownOption(Schema.fromJsonString(Schema.Struct({
  _tag: Schema.String,
  exit: Schema.optional(Schema.Struct({ cause: Schema.optional(Schema.Array(Schema.Struct({ _tag: Schema.String }))) }))
})))

const isDefect = (line: string): boolean =>
  Option.exists(
    parse(line),
    ({ _tag, exit }) => _tag === "Defect" || exit?.cause?.some((_) => _._tag !== "Fail") === true
  )

const hasDied = /* @__PURE__ */ Effect.map(
  Reporting.CurrentCall,
  (call) => call !== undefined && call.reported.size > 0
)

/** Waits for the whole response, since a job's status must show its outcome. */
const judge = /* @__PURE__ */ Effect.fnUntraced(function*(request: HttpServerRequest, response: Response) {
  let kept = ""
  let defect: string | undefined
  const { stream } = HttpServerResponse.toClientResponse(response)
  yield* Stream.runForEach(Stream.splitLines(Stream.decodeText(stream)), (line) =>
    Effect.sync(() => {
      if (kept.length < maxKeptLength) kept += `${line}\n`
      if (isDefect(line)) defect ??= line
    }))

  // The server ignores a last line that has no line break.
  const lines = (yield* request.text).split("\n").slice(0, -1)
  if (!lines.some((line) => Option.exists(parse(line), Predicate.isTagged("Request")))) {
    const isScheduled = request.headers[ScheduledCall.timeHeader] !== undefined
    return yield* Triggers.refuse(422, isScheduled ? notForSchedules : notForJobs)
  }
  if (yield* hasDied) return Triggers.failure(500, died)
  if (defect !== undefined) {
    return yield* Effect.as(Effect.logError(`an RPC request failed: ${defect}`), Triggers.failure(500, died))
  }
  return HttpServerResponse.text(kept, { contentType: response.headers["content-type"] })
}, Effect.orDie)

/** A handler's own error reporter replaces the platform's, which must still see its defects. */
const withReporter = <R>(rpcs: Iterable<Rpc.Any>, context: Context.Context<R>): Context.Context<R> => {
  const services = new Map(context.mapUnsafe)
  for (const { key } of rpcs) {
    const handler: Rpc.Handler<string> | undefined = services.get(key)
    if (handler !== undefined) services.set(key, { ...handler, context: Reporting.withReporter(handler.context) })
  }
  return Context.makeUnsafe(services)
}

const makeServer = /* @__PURE__ */ Effect.fnUntraced(function*<Rpcs extends Rpc.Any>(
  group: RpcGroup.RpcGroup<Rpcs>,
  serialization: RpcSerialization.RpcSerialization["Service"]
) {
  const context = withReporter(group.requests.values(), yield* Effect.context<never>())
  const server = yield* Effect.provideContext(
    RpcServer.toHttpEffect(group, { disableFatalDefects: true }),
    Context.add(context, RpcSerialization.RpcSerialization, serialization)
  )
  // Until its fiber has started, the server buffers requests, and then runs them outside their calls.
  yield* Effect.yieldNow

  // The server lets a request's services override those of a handler.
  return { respond: Effect.updateContext(server, Defaults.omit<Effect.Services<typeof server>>) }
})

/** The function's own serialization handles the requests that have its content type. NDJSON stays available, because
 * `Functions.client` and jobs use it, and the function may have provided the other only for its own clients. */
export const layer = <Rpcs extends Rpc.Any>(
  group: RpcGroup.RpcGroup<Rpcs>
): Layer.Layer<
  never,
  never,
  HttpRouter.HttpRouter | Rpc.ToHandler<Rpcs> | Rpc.Middleware<Rpcs> | Rpc.ServicesServer<Rpcs>
> =>
  HttpRouter.use(Effect.fnUntraced(function*(router) {
    const provided = yield* Effect.serviceOption(RpcSerialization.RpcSerialization)
    const serialization = Option.getOrElse(provided, () => RpcSerialization.ndjson)
    const standard = yield* makeServer(group, RpcSerialization.ndjson)
    const own = serialization === RpcSerialization.ndjson ? standard : yield* makeServer(group, serialization)

    yield* router.add(
      "POST",
      "/",
      Effect.fnUntraced(function*(request) {
        if (request.headers[JobHeaders.attempt] !== undefined) return yield* judge(request, yield* standard.respond)

        const isOwn = request.headers["content-type"]?.split(";", 1)[0] === serialization.contentType
        const response = yield* (isOwn ? own : standard).respond
        return (yield* hasDied) ? HttpServerResponse.setHeader(response, JobHeaders.failure, died) : response
      })
    )
  }))
