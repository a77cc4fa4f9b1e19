/** The part of a library member that needs no sockets. `NodeMember` and `TestCluster` both run this code, so they start
 * and shut down in the same order. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as KeyQuery from "../cluster/keys/KeyQuery.ts"
import * as NodeMetadata from "../cluster/NodeMetadata.ts"
import * as QueryChannel from "../events/QueryChannel.ts"
import { InvalidConfig, type Options } from "../membership/Config.ts"
import { Keyring } from "../membership/Keyring.ts"
import * as Membership from "../membership/Membership.ts"
import type { Transport, TransportError } from "../membership/Transport.ts"
import * as TagOptions from "../peers/TagOptions.ts"
import { maxMeta } from "../swim/Member.ts"

export const toMetadata = (
  tags: TagOptions.Given,
  release: string | undefined
): Result.Result<Uint8Array, InvalidConfig> =>
  Result.mapError(
    Result.flatMap(TagOptions.texts(tags), (texts) => {
      const bytes = new TextEncoder().encode(JSON.stringify({ release, tags: texts }))
      return bytes.length > maxMeta
        ? Result.fail(TagOptions.tooLarge({ bytes: bytes.length, limit: maxMeta }))
        : Result.succeed(bytes)
    }),
    ({ message }) => new InvalidConfig({ field: "tags", problem: message })
  )

/** Joins the cluster. Closing the layer leaves it gracefully, unless `shouldLeave` returns false. */
export const layer = (
  options: Options,
  shouldLeave: () => boolean = () => true
): Layer.Layer<Membership.Membership, InvalidConfig | TransportError, Transport> =>
  Layer.effect(Membership.Membership)(Effect.gen(function*() {
    const membership = Context.get(yield* Layer.build(Layer.fresh(Membership.layer(options))), Membership.Membership)
    yield* Effect.addFinalizer(() => shouldLeave() ? membership.leave : Effect.void)
    const queries = yield* QueryChannel.of(membership) // reply even without handlers, so that queries do not time out
    const keyring = yield* Effect.serviceOption(Keyring)
    if (Option.isSome(keyring)) yield* KeyQuery.serve(queries, keyring.value)
    return NodeMetadata.protectMember(membership)
  }))
