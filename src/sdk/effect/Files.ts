/** The default services for files: Node.js's file system, paths, ETags and file responses. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Etag from "effect/http/Etag"
import * as HttpPlatform from "effect/http/HttpPlatform"
import * as Layer from "effect/Layer"
import * as Path from "effect/Path"
import * as Sink from "effect/Sink"
import * as Stream from "effect/Stream"

export type Services = Etag.Generator | FileSystem.FileSystem | HttpPlatform.HttpPlatform | Path.Path

/** Effect's stub, in which no file exists. */
const fallBack = (cause: unknown): FileSystem.FileSystem => {
  const remedy = "install the version of @effect/platform-node that matches effect, and deploy again"
  // oxlint-disable-next-line effecttsgo/global-console -- the load is shared, and belongs to no fiber
  console.warn(`the function's FileSystem is an empty stub: ${remedy} (${String(cause).split("\n", 1)[0]})`)
  return FileSystem.makeNoop({})
}

const importModule = () => import("@effect/platform-node/NodeFileSystem")

/** Imports the file system ahead of its first use, which is where a failure is reported. */
export const preload = (): Promise<unknown> => Promise.allSettled([importModule()])

let loading: Promise<FileSystem.FileSystem> | undefined

const load = (): Promise<FileSystem.FileSystem> =>
  loading ??= importModule()
    .then(({ layer }) => Effect.runPromise(Effect.provide(FileSystem.FileSystem, layer)))
    .catch(fallBack)

/** Loads Node.js's file system on first use, so that other functions neither wait for its package nor need it. */
const makeFileSystem = (): FileSystem.FileSystem => {
  const loaded = Effect.promise(load)
  const defer = (name: string) => (...values: ReadonlyArray<unknown>): Effect.Effect<unknown> =>
    Effect.flatMap(loaded, (fs): Effect.Effect<unknown> => Reflect.get(fs, name)(...values))

  // The stub lists the methods of the function's version of Effect.
  const stub = FileSystem.makeNoop({})
  const methods = Object.entries(stub).filter(([, member]) => typeof member === "function")
  return {
    ...stub,
    ...Object.fromEntries(methods.map(([name]) => [name, defer(name)])),
    sink: (...values) => Sink.unwrap(Effect.map(loaded, (fs) => fs.sink(...values))),
    stream: (...values) => Stream.unwrap(Effect.map(loaded, (fs) => fs.stream(...values))),
    watch: (...values) => Stream.unwrap(Effect.map(loaded, (fs) => fs.watch(...values)))
  }
}

/** Effect's own platform keeps the file system that it was built with. This one reads from its caller's. */
const makePlatform = (fallback: Context.Context<FileSystem.FileSystem>): HttpPlatform.HttpPlatform["Service"] => {
  const current = Effect.provide(HttpPlatform.HttpPlatform, HttpPlatform.layer, { local: true }).pipe(
    Effect.updateContext((context: Context.Context<never>) => Context.merge(fallback, context))
  )
  return {
    ...Effect.runSync(current),
    fileResponse: (path, options) => Effect.flatMap(current, ({ fileResponse }) => fileResponse(path, options))
  }
}

export const make = (): Context.Context<Services> => {
  const fileSystem = Context.make(FileSystem.FileSystem, makeFileSystem())
  return fileSystem.pipe(
    Context.add(HttpPlatform.HttpPlatform, makePlatform(fileSystem)),
    Context.add(Etag.Generator, Effect.runSync(Effect.provide(Etag.Generator, Etag.layerWeak))),
    Context.add(Path.Path, Effect.runSync(Effect.provide(Path.Path, Path.layer)))
  )
}

/** Provides the services that are not in the context yet. In `Functions.run`, all of them are. The result depends on
 * the context, so the layer is not memoized. */
export const layerMissing: Layer.Layer<never> = /* @__PURE__ */ Layer.fromBuild(() =>
  Effect.map(Effect.context<never>(), (present) => {
    const missing = [...make().mapUnsafe].filter(([key]) => !present.mapUnsafe.has(key))
    return Context.makeUnsafe(new Map(missing))
  })
)
