/** Adds the release command and the startup check to the deploys of a program that embeds a node. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as StartupError from "../admin/StartupError.ts"
import { Catalog, Invalid } from "../catalog/Catalog.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as Options from "../functions/options/Options.ts"
import type { NotStarted } from "../functions/StartupCheck.ts"
import * as LocalGateway from "../placement/LocalGateway.ts"
import { Placer } from "../placement/Placer.ts"

const toInvalid = (failure: NotStarted): Invalid => {
  const { error, remedy, source } = StartupError.of(failure)
  const where = source === undefined ? "" : ` (${source.file}:${source.line}:${source.column})`
  const detail = [`${failure.manifest.name} does not start: ${error}${where}`, remedy, ...failure.lines]
  return new Invalid({ detail: detail.filter((line) => line !== undefined).join("\n") })
}

export const layer: Layer.Layer<Catalog, never, Catalog | ClusterManager | Placer> = Layer.effect(Catalog)(
  Effect.gen(function*() {
    const catalog = yield* Catalog
    const services = Context.add(Context.make(Catalog, catalog), ClusterManager, yield* ClusterManager)
    const placer = yield* Placer
    const gateway = yield* LocalGateway.current
    // The gateway connects just after the node's layers are built.
    const connected = Effect.suspend(() => Effect.fromNullishOr(gateway.link)).pipe(
      Effect.retry({ schedule: Schedule.spaced("10 millis"), times: 100 }),
      Effect.mapError(() =>
        new Invalid({ detail: "cannot check the function, because this node has left the cluster" })
      )
    )
    return Catalog.of({
      ...catalog,
      deploy: Effect.fn("Catalog.deploy")(
        function*(deployment) {
          yield* Effect.annotateCurrentSpan("function", deployment.name)
          const { manifest, publish, warnings = [] } = yield* catalog.stage(deployment)
          for (const cause of warnings) {
            yield* Effect.annotateLogs(Effect.logWarning("a deploy has a warning"), { function: manifest.name, cause })
          }
          const goesLive = (deployment.alias ?? Manifest.live) === Manifest.live
          const { checks } = yield* connected
          // Loaded on demand, like the admin API.
          const tasks = yield* Effect.promise(() => import("../admin/TaskRoutes.ts"))
          yield* tasks.validate({
            service: manifest.name,
            bundle: deployment.bundle,
            ...Options.toField(manifest.options)
          })
          yield* tasks.release(placer, manifest)
          const finish = () => Effect.andThen(goesLive ? tasks.checkProcesses(placer, manifest) : Effect.void, publish)
          return yield* placer.spread(checks.starter(Effect.never), { node: undefined, goesLive })(manifest, finish)
            .pipe(Effect.catchTag("NotStarted", (failure) =>
              Effect.gen(function*() {
                // A program may deploy before it sets the function's secrets or starts its backend.
                yield* catalog.refresh
                const current = yield* Effect.option(catalog.resolve(manifest.name, deployment.alias))
                if (Option.exists(current, ({ version }) => version !== manifest.version)) return yield* failure
                const annotations = { function: manifest.name, cause: toInvalid(failure).detail }
                yield* Effect.annotateLogs(Effect.logWarning("deploying a function that does not start"), annotations)
                return yield* publish
              })))
        },
        Effect.scoped,
        Effect.provideContext(services),
        Effect.catchTags({
          NotStarted: (failure) => Effect.fail(toInvalid(failure)),
          Refusal: ({ detail }) => Effect.fail(new Invalid({ detail }))
        })
      )
    })
  })
)
