/** Passes each state RPC to the state that it names. */
import * as Effect from "effect/Effect"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as Stream from "effect/Stream"
import type { ClusterActor } from "./ClusterActor.ts"
import { PartUnavailable } from "./ClusterError.ts"
import type * as StateRpc from "./StateRpc.ts"

export const handlers = (actor: ClusterActor["Service"]) => {
  const stateOf = (name: string) => actor.parts.get(name)?.state
  const missing = (name: string) =>
    new PartUnavailable({ detail: `${actor.self.id} does not provide the state "${name}"`, isTransient: true })
  return {
    StateStatus: ({ name }) => stateOf(name)?.status ?? Effect.succeed(null),
    StateFollow: ({ name, purpose, version }) => stateOf(name)?.follow(purpose, version) ?? Stream.fail(missing(name)),
    StateGet: ({ key, name }) => stateOf(name)?.get(key) ?? Effect.fail(missing(name)),
    StateSet: ({ entries, name }) => stateOf(name)?.set(entries) ?? Effect.fail(missing(name))
  } satisfies RpcGroup.HandlersFrom<(typeof StateRpc.rpcs)[number]>
}
