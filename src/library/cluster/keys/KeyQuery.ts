/** Sends key rotation commands over encrypted gossip. Agents have no RPC listener, so gossip is the only way to reach
 * them. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as QueryChannel from "../../events/QueryChannel.ts"
import { KeyInfo, type Keyring, type KeyringError } from "../../membership/Keyring.ts"
import type { MemberId } from "../../swim/Member.ts"
import * as KeyRpc from "./KeyRpc.ts"

const name = "shoal/keys"

const Command = Schema.TaggedUnion({
  List: {},
  Install: { key: Schema.String },
  Use: { id: Schema.String },
  Remove: { id: Schema.String }
})
export type Command = typeof Command.Type

/** Runs a command on a member. On failure, the error is a description of the problem. Only `List` returns keys. */
export type Remote<M> = (member: M, command: Command) => Effect.Effect<ReadonlyArray<KeyInfo>, string>

export const perform = (
  ring: Keyring["Service"],
  command: Command
): Effect.Effect<ReadonlyArray<KeyInfo>, KeyringError> => {
  if (command._tag === "List") return ring.list
  if (command._tag === "Install") return Effect.as(KeyRpc.installText(ring, command.key), [])
  return Effect.as(command._tag === "Use" ? ring.use(command.id) : ring.remove(command.id), [])
}

export const serve = (
  channel: QueryChannel.QueryChannel,
  ring: Keyring["Service"]
): Effect.Effect<void, never, Scope.Scope> =>
  channel.serve(name, ({ payload }) =>
    Schema.is(Command)(payload)
      ? Effect.catch(
        Effect.uninterruptible(perform(ring, payload)),
        ({ message }) => QueryChannel.fail("failed", message)
      )
      : QueryChannel.fail("invalid", "unknown key command"))

export const remote = (members: QueryChannel.Members): Remote<{ readonly id: MemberId }> => ({ id }, command) =>
  QueryChannel.of(members).pipe(
    Effect.flatMap((channel) => channel.ask(id, { name, payload: command, timeoutMs: 3000 })),
    Effect.mapError(({ message, reason }) =>
      reason === "no-handler" ? "the member does not support key rotation" : message
    ),
    Effect.filterOrFail(Schema.is(Schema.Array(KeyInfo)), () => "unexpected response")
  )
