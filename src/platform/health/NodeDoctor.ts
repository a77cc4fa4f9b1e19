/** Connects the checks of the cluster to a node's services. Loaded by the master, and with the admin API. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeCipher from "../../library/member/NodeCipher.ts"
import * as Certificates from "../certificates/CertificateStore.ts"
import * as Secrets from "../secrets/SecretStore.ts"
import * as Tokens from "../tokens/TokenStore.ts"
import type { Upgrades } from "../upgrade/Upgrades.ts"
import * as Evaluation from "./doctor/Evaluation.ts"

export const services = Effect.fnUntraced(function*(https: Certificates.Options) {
  return {
    secrets: Context.get(yield* Layer.build(Layer.fresh(Secrets.layer)), Secrets.Secrets),
    tokens: yield* Effect.provide(Tokens.make, NodeCipher.layer),
    certificates: yield* Certificates.make(https)
  }
})

export const evaluate = (https: Certificates.Options, upgrades: Upgrades["Service"] | undefined) =>
  Effect.flatMap(services(https), (found) => Evaluation.make({ ...found, upgrades }))
