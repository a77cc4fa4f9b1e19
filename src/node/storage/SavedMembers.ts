/** Persists the member list across restarts. If the file is unreadable, the node rejoins through its seeds. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as Background from "../../library/actor/Background.ts"
import * as NodeMeta from "../../library/cluster/state/NodeMeta.ts"
import * as Store from "../../library/cluster/Store.ts"
import { Trust } from "../../library/cluster/Trust.ts"
import type { Membership } from "../../library/membership/Membership.ts"
import * as Member from "../../library/swim/Member.ts"
import * as Saved from "../../library/wire/Saved.ts"

const path = "membership/members"
const saveInterval = "30 seconds"
/** An unchanged list is saved again after this long, in case the last attempt failed. */
const refreshInterval = "10 minutes"

export interface Loaded {
  readonly bytes: Uint8Array
  /** Whether any saved member was alive or suspect. */
  readonly living: boolean
  /** Whether any saved member had not left. A member that was marked as failed may have been cut off instead. */
  readonly hasPeers: boolean
  /** The nodes among those members. */
  readonly nodes: ReadonlyArray<Member.Member>
}

/** A list without members. */
export const none: Uint8Array = Saved.encode({ savedAt: 0, states: [] })

export const load: Effect.Effect<Loaded | undefined, never, Store.Store> = Effect.gen(function*() {
  const store = yield* Store.Store
  const file = yield* store.read(path)
  if (Option.isNone(file)) return undefined
  const bytes = Option.getOrUndefined(Store.unseal(file.value))
  const saved = bytes === undefined ? Result.fail("the file is damaged") : Saved.decode(bytes)
  if (bytes === undefined || Result.isFailure(saved)) {
    const problem = Result.isFailure(saved) ? saved.failure : ""
    yield* Effect.annotateLogs(Effect.logWarning("cannot use the saved member list; falling back to seeds"), {
      problem
    })
    return undefined
  }
  const peers = saved.success.states.filter(({ status }) => status !== "left")
  return {
    bytes,
    living: peers.some(({ status }) => Member.isActive(status)),
    hasPeers: peers.length > 0,
    nodes: peers.filter(({ meta }) => NodeMeta.decode(meta) !== undefined)
  }
}).pipe(
  Effect.catch((error) =>
    Effect.as(
      Effect.annotateLogs(Effect.logWarning("cannot read the saved member list; falling back to seeds"), {
        problem: error.message
      }),
      undefined
    )
  )
)

/** Saves the member list. A failed write is logged and otherwise ignored. A node that is still looking for its former
 * peers keeps its old list, so that another restart does not make it forget them. */
export const save = (membership: Membership["Service"]): Effect.Effect<void, never, Store.Store | Trust> =>
  Effect.gen(function*() {
    const trust = yield* Trust
    const standing = yield* trust.standing
    const hasFoundAll = standing === "starting" && trust.unheard.size === 0
    if (standing !== "current" && standing !== "isolated" && !hasFoundAll) return
    const store = yield* Store.Store
    yield* store.replace(path, Store.seal(yield* membership.saved))
  }).pipe(
    Effect.catch((error) =>
      Effect.annotateLogs(Effect.logWarning("cannot save the member list"), { problem: error.message })
    )
  )

/** Saves the member list some time after each change. */
export const savePeriodically = Effect.fnUntraced(function*(membership: Membership["Service"]) {
  const changed = Latch.makeUnsafe()
  yield* Background.fork("member list triggers", Stream.runForEach(membership.changes, () => changed.open))
  const due = Effect.timeoutOption(changed.await, refreshInterval)
  return yield* Effect.forever(Effect.all([due, Effect.sleep(saveInterval), changed.close, save(membership)]))
}, Effect.scoped)
