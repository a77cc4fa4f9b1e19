/** Connects the checks of the cluster to a node's services. Loaded by the master, and with the admin API. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Evaluation from "../platform/admin/doctor/Evaluation.ts"
import * as Certificates from "../platform/certificates/Certificates.ts"
import * as Secrets from "../platform/secrets/Secrets.ts"
import * as Tokens from "../platform/tokens/Tokens.ts"
import type { Upgrades } from "../platform/upgrade/Upgrades.ts"
import * as NodeCipher from "./NodeCipher.ts"

export const services = Effect.fnUntraced(function*(https: Certificates.Options) {
  return {
    secrets: Context.get(yield* Layer.build(Layer.fresh(Secrets.layer)), Secrets.Secrets),
    tokens: yield* Effect.provide(Tokens.make, NodeCipher.layer),
    certificates: yield* Certificates.make(https)
  }
})

export const evaluate = (https: Certificates.Options, upgrades: Upgrades["Service"] | undefined) =>
  Effect.flatMap(services(https), (found) => Evaluation.make({ ...found, upgrades }))
