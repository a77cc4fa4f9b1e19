/** Provides the admin API of a full node. `AdminRoutes` implements it, and is loaded by the first request. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { AdminHandler } from "../api/AdminHandler.ts"
import { Deployer } from "../deploy/Deployer.ts"
import { Doctor } from "../health/Health.ts"
import * as ReignRecorder from "../health/ReignRecorder.ts"
import * as Lazy from "../lazy/Lazy.ts"
import type * as AdminRoutes from "./AdminRoutes.ts"

const withRoutes = Lazy.fromImport(() => import("./AdminRoutes.ts"))

export const layer = (
  options: AdminRoutes.Options
): Layer.Layer<AdminHandler, never, AdminRoutes.Services | Deployer | Doctor> =>
  Layer.unwrap(Effect.gen(function*() {
    const parts = { deployer: yield* Deployer, doctor: yield* Doctor, reigns: yield* ReignRecorder.make }
    return Lazy.layer(AdminHandler, withRoutes((_) => _.make(options, parts)), (use) => ({
      handle: (request, starter) => use((_) => _.handle(request, starter))
    }))
  }))
