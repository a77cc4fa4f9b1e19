/** Watches a gradual secret rotation for `shoal secret set --gradual`. The nodes carry it out, so it continues if the
 * command ends. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Lifecycle from "../../contract/Lifecycle.ts"
import * as Phrase from "../../os/text/Phrase.ts"
import type { Outdated, Rotation } from "../../platform/secrets/SecretSchemas.ts"
import { CommandError } from "../Failure.ts"
import * as Progress from "../output/Progress.ts"
import type { Session } from "../Session.ts"

const pollMs = 1000
/** Covers a successor's wait in the start queue, and the backoff after a failed start. */
const marginMs = 20_000
const maxListed = 10

export interface Options {
  readonly name: string
  readonly json: boolean
  /** Identifies the value that the command has set. */
  readonly updatedAt?: number | undefined
  readonly fetch: Effect.Effect<Rotation, CommandError>
}

const abridge = (items: ReadonlyArray<string>): string => Phrase.abridge(items, maxListed)

/** Summarizes the remaining work of an unfinished rotation. */
const summarize = ({ outdated, unconfirmed }: Rotation): string => {
  const count = outdated.reduce((sum, { instances }) => sum + Math.max(1, instances), 0)
  return [
    ...count > 0 ? [`${count} ${count === 1 ? "instance" : "instances"} left`] : [],
    ...unconfirmed.length > 0 ? [`waiting for ${abridge(unconfirmed)}`] : []
  ].join(", ") || "other functions' instances left"
}

/** Names the functions and nodes that have not switched to the new value. */
export const describe = ({ outdated, unconfirmed }: Rotation): string => {
  const list = (pools: Rotation["outdated"]): ReadonlyArray<string> =>
    Array.from(
      Map.groupBy(pools, (pool) => pool.function),
      ([name, own]) => `${name} (on ${abridge([...new Set(own.map(({ node }) => node))])})`
    )
  const users = list(outdated.filter(({ instances }) => instances > 0))
  const unstarted = list(outdated.filter(({ instances }) => instances === 0))
  return [
    ...users.length > 0 ? [`the old value is still used by ${abridge(users)}`] : [],
    ...unstarted.length > 0 ? [`${abridge(unstarted)} stopped, and did not start with the new value`] : [],
    ...unconfirmed.length > 0 ? [`${abridge(unconfirmed)} did not respond and may still use the old value`] : []
  ].join("; ") || "the old value is still used by a function that this token cannot access"
}

/** How long to wait without progress. It allows for a successor that fails once, and then starts just in time. */
const patienceMs = (rotation: Rotation | undefined): number =>
  marginMs + 2 * (rotation?.outdated ?? []).reduce(
    (longest, { startupMs }) => Math.max(longest, startupMs),
    Lifecycle.startupMs()
  )

/** Records the fewest outdated instances that each node has reported, and returns whether any node improved. A node
 * whose count goes up and down, or that answers only at times, therefore cannot keep the command waiting forever. */
const recordProgress = (fewest: Map<string, number>, { outdated, unconfirmed }: Rotation): boolean => {
  const counts = new Map(Array.from(fewest.keys(), (node) => [node, 0]))
  for (const { instances, node } of outdated) counts.set(node, (counts.get(node) ?? 0) + Math.max(1, instances))
  const improved = [...counts].filter(([node, count]) =>
    !unconfirmed.includes(node) && count < (fewest.get(node) ?? Infinity)
  )
  for (const [node, count] of improved) fewest.set(node, count)
  return improved.length > 0
}

const stalled = (name: string, rotation: Rotation, waitedMs: number): CommandError => {
  const [first] = rotation.outdated
  const advice = [
    "Do not revoke the old credential yet. The rotation continues, and `shoal secret list` shows its progress.",
    ...first === undefined ? [] : [`Run \`shoal logs ${first.function}\` to see why a new instance does not start.`],
    ...rotation.unconfirmed.length === 0
      ? []
      : ["Run `shoal doctor` to check the nodes, or `shoal forget NAME` if one is permanently gone."],
    `To stop the old instances now, run \`shoal secret set ${name}\` again without --gradual.`
  ]
  return new CommandError({
    reason: "incomplete",
    message: `the rotation of ${name} made no progress for ${Math.round(waitedMs / 1000)} s: ${describe(rotation)}`,
    remedy: advice.join("\n"),
    answer: { rotation }
  })
}

const superseded = (name: string): CommandError =>
  new CommandError({
    reason: "incomplete",
    message: `${name} was changed again before its rotation had finished`,
    remedy: "Do not revoke a credential until you know which value the secret has now."
  })

/** Nodes forget a function that is stopped or whose node stops, so absence does not show that it has started. `unproven`
 * holds the functions that have been seen to need a successor, until they are seen with one. */
const requireStarts = (unproven: Map<string, Outdated>, rotation: Rotation): Rotation => {
  for (const pool of rotation.outdated) unproven.set(pool.function, { ...pool, instances: 0 })
  for (const name of rotation.started ?? []) unproven.delete(name)
  const forgotten = [...unproven.values()].filter((pool) =>
    !rotation.outdated.some((_) => _.function === pool.function)
  )
  return forgotten.length === 0
    ? rotation
    : { ...rotation, isFinished: false, outdated: [...rotation.outdated, ...forgotten] }
}

const lostTrack = (name: string, cause: CommandError): CommandError =>
  new CommandError({
    reason: "incomplete",
    message: `${name} was set, but the progress of its rotation is unknown: ${cause.message}`,
    remedy: "Do not revoke the old credential until `shoal secret list` shows that the rotation has finished."
  })

/** Waits until the rotation is finished. Fails if it makes no progress for a while. A failed request counts as a lack
 * of progress, so that the command survives a restart of the node that it talks to. */
export const watch = ({ fetch, json, name, updatedAt }: Options): Effect.Effect<Rotation, CommandError, Session> =>
  Effect.suspend(() => {
    let latest: Rotation | undefined
    const polling = Effect.gen(function*() {
      const fewest = new Map<string, number>()
      const unproven = new Map<string, Outdated>()
      let progressAt = yield* Clock.currentTimeMillis
      while (true) {
        const result = yield* Effect.result(fetch)
        const now = yield* Clock.currentTimeMillis
        if (Result.isSuccess(result)) {
          if (updatedAt !== undefined && (result.success.updatedAt ?? 0) > updatedAt) return yield* superseded(name)
          latest = requireStarts(unproven, result.success)
          if (latest.isFinished) return latest
          if (recordProgress(fewest, latest)) progressAt = now
        }
        if (now - progressAt >= patienceMs(latest)) {
          return yield* Result.isSuccess(result)
            ? stalled(name, latest ?? result.success, now - progressAt)
            : lostTrack(name, result.failure)
        }
        yield* Effect.sleep(pollMs)
      }
    })
    return Progress.unless(
      json,
      () => `rotating ${name}${latest === undefined ? "" : `: ${summarize(latest)}`}`,
      polling
    )
  })
