/** Uses the default file system from each kind of handler. */
import { Effect, FileSystem, Layer, Option, Path, Schema } from "effect"
import { HttpRouter, HttpServerRequest, HttpServerResponse, Multipart } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup, HttpApiSchema } from "effect/http-api"
import { Rpc, RpcGroup } from "effect/rpc"
import { Functions } from "shoal"

const Form = Schema.Struct({ file: Multipart.SingleFileSchema })
const Upload = Schema.Struct({ path: Schema.String, text: Schema.String })
const Api = HttpApi.make("files").add(
  HttpApiGroup.make("files").add(
    HttpApiEndpoint.post("upload", "/api", { payload: Form.pipe(HttpApiSchema.asMultipart()), success: Upload })
  )
)
const Rpcs = RpcGroup.make(Rpc.make("HasRoot", { success: Schema.Boolean }))

const exists = (path: string) => Effect.orDie(FileSystem.FileSystem.use((fs) => fs.exists(path)))

const read = Effect.fnUntraced(function*({ file: { path } }: typeof Form.Type) {
  const fs = yield* FileSystem.FileSystem
  return { path, text: yield* fs.readFileString(path) }
}, Effect.orDie)

const download = Effect.gen(function*() {
  const fs = yield* FileSystem.FileSystem
  const file = (yield* Path.Path).join(yield* fs.makeTempDirectoryScoped(), "report.csv")
  yield* fs.writeFileString(file, "tea,2")
  return yield* HttpServerResponse.file(file)
})

export default Functions.run(Layer.mergeAll(
  Functions.layerApi(
    Api,
    HttpApiBuilder.group(Api, "files", (_) => _.handle("upload", ({ payload }) => read(payload)))
  ),
  Functions.layerRpc(Rpcs, Rpcs.toLayer({ HasRoot: () => exists("/") })),
  HttpRouter.add(
    "POST",
    "/route",
    HttpServerRequest.schemaBodyMultipart(Form).pipe(Effect.flatMap(read), Effect.map(HttpServerResponse.jsonUnsafe))
  ),
  HttpRouter.add(
    "POST",
    "/exists",
    ({ text }) => text.pipe(Effect.flatMap(exists), Effect.map(HttpServerResponse.jsonUnsafe))
  ),
  HttpRouter.add("POST", "/download", download),
  HttpRouter.add(
    "POST",
    "/address",
    ({ remoteAddress }) => Effect.succeed(HttpServerResponse.jsonUnsafe(Option.getOrNull(remoteAddress)))
  )
))
