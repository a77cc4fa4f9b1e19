/** Sends the deploys of a program that embeds a node through the `Deployer`. */
import * as Context from "effect/Context"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Catalog, type Deployment, Invalid } from "../catalog/Catalog.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as LocalGateway from "../placement/LocalGateway.ts"
import { Placer } from "../placement/Placer.ts"
import { Sealing } from "../secrets/Sealing.ts"
import type * as Secrets from "../secrets/SecretStore.ts"
import * as Volumes from "../volumes/Volumes.ts"

type Services = ClusterManager | Placer | Secrets.Dependencies

/** Loaded on demand, like the admin API. */
const load = Effect.promise(() =>
  Promise.all([
    import("./DeploySteps.ts"),
    import("../api/AdminError.ts"),
    import("./StartupError.ts"),
    import("../secrets/SecretStore.ts")
  ])
)

const deploy = Effect.fn("Catalog.deploy")(
  function*(
    gateway: Effect.Success<typeof LocalGateway.current>,
    granted: ReadonlyArray<string>,
    { alias, bundle, env, limits, name, options }: Deployment
  ) {
    yield* Effect.annotateCurrentSpan("function", name)
    // The gateway connects just after the node's layers are built.
    const { checks } = yield* Effect.suspend(() => Effect.fromNullishOr(gateway.link)).pipe(
      Effect.retry({ schedule: Schedule.spaced("10 millis"), times: 100 }),
      Effect.mapError(() =>
        new Invalid({ detail: "cannot check the function, because this node has left the cluster" })
      )
    )
    const [Deployer, AdminError, StartupError, { layer, Secrets }] = yield* load
    const deployer = Deployer.make({
      granted,
      rollouts: undefined,
      placer: yield* Placer,
      secrets: Context.get(yield* Layer.build(Layer.fresh(layer)), Secrets)
    })
    const request = { alias, bundle, env, limits, name, options, isEmbedded: true }
    const { manifest, warnings } = yield* deployer.deploy(request, checks.starter(Effect.never)).pipe(
      Effect.mapError((error) =>
        error._tag === "Invalid" || error._tag === "NotDurable" || error._tag === "NoMaster" ? error : new Invalid({
          detail: error._tag === "NotStarted" ? StartupError.describe(error) : AdminError.from(error).detail
        })
      )
    )
    for (const cause of warnings) {
      yield* Effect.annotateLogs(Effect.logWarning("a deploy has a warning"), { function: name, cause })
    }
    return manifest
  },
  Effect.scoped
)

/** `granted` lists the functions that have a grant on this node. */
export const layer = (granted: ReadonlyArray<string>): Layer.Layer<Catalog, never, Services> =>
  Layer.effect(Catalog)(
    Effect.gen(function*() {
      const gateway = yield* LocalGateway.current
      const services = Context.pick(Catalog, CatalogNode, ClusterManager, Digest.Digest, Placer, Sealing)
      const provide = Effect.provideContext(
        Context.add(services(yield* Effect.context<Services>()), Volumes.Loader, yield* Volumes.Loader)
      )
      return Catalog.of({ ...yield* Catalog, deploy: (deployment) => provide(deploy(gateway, granted, deployment)) })
    })
  )
