/** Applies key rotation steps to every live member. Steps are idempotent, so the caller can repeat a step that
 * failed on some members.
 *
 * Unless `force` is set, a key is activated only if all members have it, and removed only if no member encrypts with
 * it. Both steps are also refused while any member is marked as failed, because that member could rejoin with its old
 * keys. Members that have left cause only a warning, because most of them never return. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type { RpcClientError } from "effect/rpc/RpcClientError"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import { abridge } from "../../../os/text/Phrase.ts"
import * as ClusterKey from "../../membership/ClusterKey.ts"
import { type KeyInfo, Keyring, KeyringError } from "../../membership/Keyring.ts"
import { Membership } from "../../membership/Membership.ts"
import type * as Peers from "../../peers/Peers.ts"
import { isActive } from "../../swim/Member.ts"
import { ClusterManager } from "../ClusterManager.ts"
import * as PeerClient from "../PeerClient.ts"
import type * as ClusterView from "../state/ClusterView.ts"
import * as KeyQuery from "./KeyQuery.ts"
import * as KeyRpc from "./KeyRpc.ts"

/** A member's keys, or the reason they could not be listed. */
export interface MemberKeys {
  readonly node: string
  readonly keys: ReadonlyArray<KeyInfo>
  readonly problem: string | undefined
}

/** The result of a step on one member. */
export interface Outcome {
  readonly node: string
  /** Undefined on success. */
  readonly problem: string | undefined
  /** Concerns about the step as a whole. Only the member that coordinated the step has any. */
  readonly warnings?: ReadonlyArray<string> | undefined
}

export type Step =
  /** `wrappedWith` is the fingerprint of the key that encrypts `key`. */
  | { readonly _tag: "Install"; readonly key: string; readonly wrappedWith?: string | undefined }
  | { readonly _tag: "Use"; readonly id: string; readonly force: boolean }
  | { readonly _tag: "Remove"; readonly id: string; readonly force: boolean }

/** The step would partition the cluster. Nothing changed. Fix the listed problems and retry, or use `force`. */
export class KeysUnready extends Schema.TaggedError<KeysUnready>()("KeysUnready", {
  /** One message for each member that blocks the step. */
  problems: Schema.Array(Schema.String)
}) {
  override get message(): string {
    return this.problems.join("; ")
  }
}

export class Keys extends Context.Service<Keys, {
  /** Lists the keys of every active member. Fails if this node has no keyring. */
  readonly list: Effect.Effect<ReadonlyArray<MemberKeys>, KeyringError>
  readonly apply: (step: Step) => Effect.Effect<ReadonlyArray<Outcome>, KeyringError | KeysUnready>
}>()("shoal/cluster/keys/Keys") {}

type Client = Peers.Client<RpcGroup.Rpcs<typeof KeyRpc.KeyRpc>>

const callTimeout = "3 seconds"
const maxConcurrency = 16

/** Describes the members whose keys make a step unsafe. */
const findKeyProblems = (step: Step, held: ReadonlyArray<MemberKeys>): ReadonlyArray<string> => {
  if (step._tag === "Install" || step.force) return []
  return held.flatMap(({ keys, node, problem }) => {
    if (problem !== undefined) return [`could not check ${node} (${problem})`]
    const key = keys.find(({ id }) => id === step.id)
    if (step._tag === "Use") return key === undefined ? [`${node} does not have the key`] : []
    return key?.primary === true ? [`${node} still uses the key`] : []
  })
}

/** Returns a message for each failed member. Such a member blocks the step because it could rejoin with its old
 * keys. */
const findFailedMembers = (step: Step, members: ReadonlyArray<ClusterView.MemberView>): ReadonlyArray<string> =>
  step._tag === "Install" || step.force ?
    [] :
    members.filter(({ status }) => status === "dead").map(({ id }) =>
      `${id} has failed and would miss this change: start it, or run \`shoal forget ${id}\` if it is gone for good`
    )

const maxNamed = 10

const warnAboutDeparted = (step: Step, members: ReadonlyArray<ClusterView.MemberView>): ReadonlyArray<string> => {
  const ids = members.filter(({ status }) => status === "left").map(({ id }) => id)
  if (step._tag === "Install" || ids.length === 0) return []
  const names = abridge(ids, maxNamed)
  return [`${names} left the cluster and missed this change; a member that returns must be started with the new key`]
}

const failureOf = (error: KeyringError | PeerClient.Unreachable): string => {
  if (error._tag !== "Unreachable") return error.message
  return error.reason === "Interrupted" ? "the connection was closed" : PeerClient.summarize(error)
}

export const make = ({ keyring, remote, view }: {
  readonly keyring: Keyring["Service"] | undefined
  readonly remote: KeyQuery.Remote<ClusterView.MemberView>
  readonly view: Effect.Effect<Pick<ClusterView.ClusterView, "self" | "members">>
}): Keys["Service"] => {
  const own: Effect.Effect<Keyring["Service"], KeyringError> = keyring === undefined
    ? Effect.fail(KeyRpc.noRing)
    : Effect.succeed(keyring)

  const onMembers = Effect.fnUntraced(function*(command: KeyQuery.Command) {
    const ring = yield* own
    const { members, self } = yield* view
    const run = (member: ClusterView.MemberView) =>
      member.id === self
        ? Effect.mapError(KeyQuery.perform(ring, command), ({ message }) => message)
        : remote(member, command)
    return yield* Effect.forEach(
      members.filter(({ status }) => isActive(status)),
      (member) =>
        Effect.match(run(member), {
          onSuccess: (keys): MemberKeys => ({ node: member.id, keys, problem: undefined }),
          onFailure: (problem): MemberKeys => ({ node: member.id, keys: [], problem })
        }),
      { concurrency: maxConcurrency }
    )
  })

  const list = onMembers({ _tag: "List" })

  const apply = Effect.fn("Keys.apply")(function*(asked: Step) {
    const step = unwrapKey(yield* own, asked)
    if (step === undefined) return yield* new KeyringError({ reason: "bad-key", id: "" })
    const problems = [...findKeyProblems(step, yield* list), ...findFailedMembers(step, (yield* view).members)]
    if (problems.length > 0) return yield* new KeysUnready({ problems })
    const all = yield* onMembers(step._tag === "Install" ? { _tag: "Install", key: step.key } : step)
    yield* Effect.logInfo("cluster keys changed").pipe(
      Effect.annotateLogs({ step: step._tag, ...(step._tag === "Install" ? {} : { key: step.id }) })
    )
    const { members, self } = yield* view
    const warnings = warnAboutDeparted(step, members)
    return all.map(({ node, problem }): Outcome => ({
      node,
      problem,
      ...(node === self && warnings.length > 0 && { warnings })
    }))
  })
  return Keys.of({ list, apply })
}

/** Sends commands to other nodes over RPC, which every release supports. Agents receive their commands over gossip. */
const makeForNode = Effect.gen(function*() {
  const { view } = yield* ClusterManager
  const { call } = yield* PeerClient.make(KeyRpc.KeyRpc)
  const membership = yield* Effect.serviceOption(Membership)
  const remote: KeyQuery.Remote<ClusterView.MemberView> = (member, command) =>
    Effect.catch(
      call({ member, within: callTimeout }, (client) => send(client, command)),
      (error) =>
        error.reason === "NoAddress" && Option.isSome(membership)
          ? KeyQuery.remote(membership.value)(member, command)
          : Effect.fail(failureOf(error))
    )
  return make({ view, remote, keyring: Option.getOrUndefined(yield* Effect.serviceOption(Keyring)) })
})

/** Decrypts the step's key, or returns undefined if that fails. */
const unwrapKey = ({ cipher, ring }: Keyring["Service"], step: Step): Step | undefined => {
  if (step._tag !== "Install" || step.wrappedWith === undefined) return step
  const holder = ring.get(step.wrappedWith)
  const secret = holder === undefined ? undefined : ClusterKey.unwrap(cipher, holder.secret, step.key)
  return secret === undefined ? undefined : { _tag: "Install", key: ClusterKey.format(secret) }
}

const send = (
  client: Client,
  command: KeyQuery.Command
): Effect.Effect<ReadonlyArray<KeyInfo>, KeyringError | RpcClientError> => {
  switch (command._tag) {
    case "List":
      return client.KeyList()
    case "Install":
      return Effect.as(client.KeyInstall({ key: command.key }), [])
    case "Use":
      return Effect.as(client.KeyUse({ id: command.id }), [])
    case "Remove":
      return Effect.as(client.KeyRemove({ id: command.id }), [])
  }
}

/** Without a `Keyring` in the context, every request fails with `no-ring`. */
export const layer: Layer.Layer<Keys, never, ClusterManager | Peers.Peers> = Layer.effect(Keys, makeForNode)
