/** Compiles in the checkout, and against the package with the oldest and the newest Effect. */
import { Context, Effect, Layer, Schema } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { Rpc, RpcGroup } from "effect/rpc"
import { Functions, type Handler, Job, KvNamespace, Node } from "shoal"
import { TestFunctions } from "shoal/testing"

class Mailer extends Context.Service<Mailer, { readonly send: Effect.Effect<void> }>()("Mailer") {}
const mailer = Layer.succeed(Mailer, { send: Effect.void })
const send = Effect.andThen(Functions.Call, Mailer.use((_) => _.send))

const Mail = Job.make("mail", { payload: Schema.Struct({ to: Schema.String }) })
const Names = KvNamespace.make("DATA", Schema.String)
const Api = HttpApi.make("a").add(HttpApiGroup.make("a").add(HttpApiEndpoint.get("get", "/")))
const Rpcs = RpcGroup.make(Rpc.make("Send"))

const job = Mail.toLayer(() => send)
const schedule = Functions.layerScheduled(() => send)
const api = Functions.layerApi(Api, HttpApiBuilder.group(Api, "a", (_) => _.handle("get", () => send)))
const rpc = Functions.layerRpc(Rpcs, Rpcs.toLayer({ Send: () => send }))
const route = HttpRouter.add("GET", "/a", Effect.as(send, HttpServerResponse.empty()))
const enqueue = Mail.enqueue({ to: "ada" })

export const accepted = () => [
  Functions.run(Layer.provideMerge(Layer.mergeAll(job, schedule, api, rpc, route), mailer)),
  Functions.serve(Rpcs, Rpcs.toLayer({ Send: () => Effect.asVoid(Functions.Call) })),
  Effect.runFork(Effect.provide(enqueue, TestFunctions.layer("."))),
  Effect.runFork(Effect.provide(enqueue, Layer.provide(Functions.layerAs("shop"), Node.layerFromEnv)))
]

export const rejected = (context: Handler.Context) => [
  // @ts-expect-error -- a wrong payload
  Mail.enqueue({ to: 1 }),
  // @ts-expect-error -- a handler for another payload
  Mail.toLayer(({ id }: { id: number }) => Effect.succeed(id)),
  // @ts-expect-error -- a wrong value
  Names.update("a", () => 1),
  // @ts-expect-error -- a wrong option
  context.enqueue("mail", {}, { delay: "soon" }),
  // @ts-expect-error -- no platform
  Effect.runFork(enqueue),
  // @ts-expect-error -- no mailer
  Functions.run(job),
  // @ts-expect-error -- no mailer
  Functions.run(schedule),
  // @ts-expect-error -- no mailer
  Functions.run(api),
  // @ts-expect-error -- no mailer
  Functions.run(rpc),
  // @ts-expect-error -- no mailer
  Functions.run(route)
]
