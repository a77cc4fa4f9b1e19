/** Sends the deploys of a program that embeds a node through the `Deployer`. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Catalog, type Deployment, Invalid } from "../catalog/Catalog.ts"
import * as Lazy from "../lazy/Lazy.ts"
import { LocalGateway } from "../placement/LocalGateway.ts"
import { Deployer } from "./Deployer.ts"

const withAdminError = Lazy.fromImport(() => import("../api/AdminError.ts"))
const withStartupError = Lazy.fromImport(() => import("./StartupError.ts"))

const make = Effect.gen(function*() {
  const gateway = yield* LocalGateway
  const deployer = yield* Deployer
  const deploy = Effect.fn("Catalog.deploy")(function*(deployment: Deployment) {
    const { alias, bundle, env, limits, name, options, startEmpty = false } = deployment
    yield* Effect.annotateCurrentSpan("function", name)
    // The gateway connects just after the node's layers are built.
    yield* gateway.hasConnected.await
    const { starter } = gateway
    if (starter === undefined) {
      return yield* new Invalid({ detail: "cannot check the function, because this node has left the cluster" })
    }
    const request = { alias, bundle, env, limits, name, options, startEmpty, isEmbedded: true }
    const { manifest, warnings } = yield* Effect.catch(
      deployer.deploy(request, starter),
      Effect.fnUntraced(function*(error) {
        if (error._tag === "Invalid" || error._tag === "NotDurable" || error._tag === "NoMaster") return yield* error
        return yield* error._tag === "NotStarted"
          ? withStartupError(({ describe }) => new Invalid({ detail: describe(error) }))
          : withAdminError(({ from }) => new Invalid({ detail: from(error).detail }))
      })
    )
    for (const cause of warnings) {
      yield* Effect.annotateLogs(Effect.logWarning("a deploy has a warning"), { function: name, cause })
    }
    return manifest
  })
  return Catalog.of({ ...yield* Catalog, deploy })
})

export const layer: Layer.Layer<Catalog, never, Catalog | Deployer | LocalGateway> = Layer.effect(Catalog, make)
