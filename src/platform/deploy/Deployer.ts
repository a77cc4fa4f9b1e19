/** The service that deploys functions. `DeploySteps` implements it, and is loaded on first use. */
import * as Context from "effect/Context"
import type * as Layer from "effect/Layer"
import * as Lazy from "../lazy/Lazy.ts"
import type * as DeploySteps from "./DeploySteps.ts"

export class Deployer extends Context.Service<Deployer, DeploySteps.DeploySteps>()("shoal/deploy/Deployer") {}

const withDeploySteps = Lazy.fromImport(() => import("./DeploySteps.ts"))

export const layer = (options: DeploySteps.Options): Layer.Layer<Deployer, never, DeploySteps.Dependencies> =>
  Lazy.layer(Deployer, withDeploySteps((_) => _.make(options)), (use) => ({
    deploy: (...args) => use((_) => _.deploy(...args)),
    validate: (settings) => use((_) => _.validate(settings))
  }))
