/** Reads the health check, startup time and shutdown grace period of a deploy. */
import * as Effect from "effect/Effect"
import { GraceMs, Health, StartupMs } from "../../functions/options/LifecycleOptions.ts"
import * as DeployOption from "./DeployOption.ts"

export const option = DeployOption.make({
  fields: { health: Health, startupMs: StartupMs, graceMs: GraceMs },
  resolve: ({ health: path, shutdownGrace: grace, startupTimeout: startup }, file) =>
    Effect.gen(function*() {
      const health = path === undefined ? file.health : yield* DeployOption.decodeFlag("health", Health, path)
      const startupMs = startup === undefined
        ? file.startupMs
        : yield* DeployOption.decodeMs("startup-timeout", startup, StartupMs)
      const graceMs = grace === undefined
        ? file.graceMs
        : yield* DeployOption.decodeMs("shutdown-grace", grace, GraceMs)
      return Object.fromEntries(
        Object.entries({ health, startupMs, graceMs }).filter(([, value]) => value !== undefined)
      )
    })
})
