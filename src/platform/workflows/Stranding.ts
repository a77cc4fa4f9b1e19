/** Finds the unfinished executions that could not continue if another version went live, or their function were removed.
 *
 * An execution needs a live version that binds its namespace, has transactions, and runs its workflow in that namespace.
 * The settings show the first two. Only the version's code knows the third, which each instance records as it starts. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as AssetIndex from "../../contract/AssetIndex.ts"
import type { Manifest } from "../../contract/Manifest.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as WorkflowJob from "../../contract/protocol/WorkflowJob.ts"
import { abridge, pluralize } from "../../os/text/Phrase.ts"
import * as Overview from "../../sdk/workflow/Overview.ts"
import { formatMark } from "../../sdk/workflow/Records.ts"
import * as AdminError from "../api/AdminError.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Owners from "./Owners.ts"

/** One workflow's unfinished executions in one namespace. */
interface Group {
  readonly owner: Owners.Owner
  readonly workflow: string
  readonly count: number
}

export interface Reason {
  readonly cause: string
  /** The change that lets the executions continue. */
  readonly remedy: string
}

const readTimeout = "5 seconds"
/** A starting instance does not wait for a slow record. A record counts as absent only once the store has taken writes
 * promptly for `settleMs`. */
const settleMs = 3000
const promptMs = 1000
const pollMs = 250
const recordTimeout = "20 seconds"

const override = "pass --start-empty"

/** Adds a deadline to the store's operations. */
const within =
  (duration: typeof readTimeout | typeof recordTimeout) =>
  <A, R>(effect: Effect.Effect<A, AdminError.AdminError, R>): Effect.Effect<A, AdminError.AdminError, R> =>
    Effect.timeoutOrElse(effect, { duration, orElse: () => Effect.fail(AdminError.unavailable("the store is slow")) })

const undecided = (name: string, cause: string): AdminError.AdminError =>
  AdminError.unavailable(
    `cannot tell whether the workflow executions of ${name} would continue: ${cause}. Try again, or ${override} to go on`
  )

const refuse = (
  groups: ReadonlyArray<Group>,
  { cause, remedy }: Reason
): Effect.Effect<void, AdminError.AdminError> => {
  const name = groups[0]?.owner.function
  if (name === undefined) return Effect.void

  const amount = pluralize(groups.reduce((sum, { count }) => sum + count, 0), "unfinished workflow execution")
  const message = `${amount} of ${name} would never continue, because ${cause}. ${remedy} until they have finished, ` +
    `or cancel them: \`shoal workflows list ${name}\` shows them. To abandon them, ${override}`
  return Effect.fail(AdminError.of("data-left-behind", message))
}

const readHandlers = ({ executions }: Owners.Owner, version: string) =>
  Owners.attempt(() => Overview.listHandlers(executions, version))

/** Leaves out the workflows that the live version lacks too, whose loss was accepted earlier. The store keeps only the
 * latest versions' records, so the absence of one means something only while an older version still has its own. */
const findRunnable = Effect.fnUntraced(function*(owner: Owners.Owner, live: Manifest) {
  const groups = [...Map.groupBy(owner.counts, ({ workflow }) => workflow)]
    .map(([workflow, counts]): Group => ({ owner, workflow, count: Owners.countUnfinished(counts) }))
    .filter(({ count }) => count > 0)
  if (groups.length === 0) return groups

  const handlers = yield* readHandlers(owner, live.version)
  if (handlers !== undefined) return groups.filter(({ workflow }) => handlers.includes(workflow))

  const versions = Option.getOrUndefined(yield* (yield* Catalog).describe(live.name))?.versions ?? []
  const older = versions.filter(({ manifest }) => manifest.createdAt < live.createdAt)
  const records = yield* Effect.forEach(older, ({ manifest }) => readHandlers(owner, manifest.version))
  return records.some((record) => record !== undefined) ? [] : groups
})

/** Whether a version's code may have a workflow engine. Code that cannot be read may. */
const mayHaveEngine = Effect.fnUntraced(function*({ bundle }: Manifest) {
  const { backup } = yield* Catalog
  const hasEngine = (bytes: Uint8Array): boolean => Buffer.from(bytes).includes(WorkflowJob.handledHeader)

  const code = Option.getOrUndefined(yield* backup.read(bundle))
  if (code === undefined) return true

  const index = AssetIndex.decodeStored(code)
  if (Result.isFailure(index)) return true
  if (index.success === undefined) return hasEngine(code)

  // A file can continue in the next part.
  let tail: Uint8Array = new Uint8Array(0)
  for (const { digest } of index.success.parts) {
    const part = Option.getOrUndefined(yield* backup.read(digest))
    if (part === undefined || hasEngine(Buffer.concat([tail, part]))) return true
    tail = part.subarray(-WorkflowJob.handledHeader.length)
  }
  return false
})

/** Finds the executions that the live version runs in these namespaces. An outage of the store must not hold up a
 * function without workflows, so its code decides in that case. */
const findGroups = (live: Manifest, namespaces: ReadonlyArray<string>) =>
  Owners.find({ isWanted: (name, namespace) => name === live.name && namespaces.includes(namespace) }).pipe(
    Effect.flatMap(Effect.forEach((owner) => findRunnable(owner, live))),
    Effect.map((groups): ReadonlyArray<Group> => groups.flat()),
    within(readTimeout),
    Effect.catch(({ detail }) =>
      Effect.flatMap(
        mayHaveEngine(live),
        (mayHave) => mayHave ? Effect.fail(undecided(live.name, detail)) : Effect.succeed<ReadonlyArray<Group>>([])
      )
    )
  )

/** Fails if the live version has executions in one of these namespaces. */
export const checkNamespaces = Effect.fnUntraced(function*(live: Manifest, lost: ReadonlyMap<string, Reason>) {
  const groups = yield* findGroups(live, [...lost.keys()])
  for (const [namespace, reason] of lost) {
    yield* refuse(groups.filter(({ owner }) => owner.namespace === namespace), reason)
  }
})

const findUnrecorded = (groups: ReadonlyArray<Group>, version: string) =>
  Effect.filter(
    groups,
    ({ owner, workflow }) => Effect.map(readHandlers(owner, version), (found) => found?.includes(workflow) !== true)
  )

/** Waits for the records of a version that has started, and returns the groups that it has none for. */
const awaitRecords = Effect.fnUntraced(function*(groups: ReadonlyArray<Group>, version: string) {
  let missing = yield* findUnrecorded(groups, version)
  let promptSince = yield* Clock.currentTimeMillis
  while (missing[0] !== undefined) {
    const { keys, kv } = missing[0].owner.executions
    const sentAt = yield* Clock.currentTimeMillis
    yield* Owners.attempt(() => kv.put(`${keys.handlers}/probe`, "", { expirationTtl: 60 }))
    const storedAt = yield* Clock.currentTimeMillis
    if (storedAt - sentAt > promptMs) promptSince = storedAt

    missing = yield* findUnrecorded(missing, version)
    if (storedAt - promptSince >= settleMs) break
    if (missing.length > 0) yield* Effect.sleep(pollMs)
  }
  return missing
})

/** A version that 0.11.0 has built cannot continue the executions that a later one has run. */
const checkFormat = Effect.fnUntraced(function*(groups: ReadonlyArray<Group>, live: Manifest, next: Manifest) {
  const isCurrent = ({ owner }: Group, { version }: Manifest) =>
    Effect.map(readHandlers(owner, version), (found) => found?.includes(formatMark) === true)
  const unreadable = yield* Effect.filter(
    groups,
    (group) => Effect.zipWith(isCurrent(group, live), isCurrent(group, next), (was, is) => was && !is)
  )
  yield* refuse(unreadable, {
    cause: "the version was built with an earlier release of Shoal",
    remedy: "Deploy its code with this release, or keep the live version"
  })
})

/** Fails unless `next` runs the workflows of the live version's executions, in the same namespace. */
export const checkHandlers = Effect.fnUntraced(function*(live: Manifest, next: Manifest, hasStarted: boolean) {
  const groups = yield* findGroups(live, KvNames.namespacesOf(live))
  const missing = yield* (hasStarted ? awaitRecords : findUnrecorded)(groups, next.version).pipe(
    within(recordTimeout),
    Effect.mapError(({ detail }) => undecided(live.name, detail))
  )
  const owner = missing[0]?.owner
  if (owner === undefined) return yield* checkFormat(groups, live, next)
  if (!hasStarted) return yield* undecided(live.name, "no node could start the version to find its workflows")

  const stranded = missing.filter((group) => group.owner === owner)
  const workflows = abridge(stranded.map(({ workflow }) => workflow), 5)
  yield* refuse(stranded, {
    cause: `the version does not run ${workflows} in the namespace ${owner.namespace}`,
    remedy: "Keep each workflow's name and store,"
  })
})
