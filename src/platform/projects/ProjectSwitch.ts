/** The order in which a deploy or a rollback changes a project: start every version, make them live, and then remove. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as Manifest from "../../contract/Manifest.ts"
import * as Tasks from "../../contract/options/Tasks.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import type * as StartupCheck from "../../contract/StartupCheck.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import * as ProgressStream from "../api/ProgressStream.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as FunctionRemoval from "../deploy/FunctionRemoval.ts"
import * as Projects from "./Projects.ts"

type Failure = AdminError.Failure | StartupCheck.NotStarted

/** One version to make live. */
export interface Move {
  readonly manifest: Manifest.Manifest
  /** The live version that the plan was based on. */
  readonly former: string | undefined
  readonly migrate: Effect.Effect<void, Failure>
  readonly release: Effect.Effect<void, Failure, Scope.Scope>
  readonly start: Effect.Effect<unknown, Failure, Scope.Scope>
  /** Returns warnings. */
  readonly publish: Effect.Effect<ReadonlyArray<string>, Failure>
}

export const concurrency = 8
/** Apps need far more memory and CPU time to start than handlers do. */
const appConcurrency = 2

/** Reports about ten steps of the way to `total`. */
const makeCounter = (verb: string, total: number): Effect.Effect<void> => {
  let done = 0
  return Effect.suspend(() =>
    ++done === total || done % Math.max(5, Math.ceil(total / 10)) === 0
      ? ProgressStream.step(`${verb} ${done} of ${total}`)
      : Effect.void
  )
}

const kindOf = ({ manifest: { options } }: Move): "volume" | "release" | "app" | "handler" => {
  if (options?.volumes !== undefined) return "volume"
  if (Tasks.hasRelease(options)) return "release"
  return options?.runtime === undefined ? "handler" : "app"
}

/** The project's lock does not keep out another project, or a command for one function. */
const ensureUntouched = Effect.fnUntraced(function*({ former, manifest: { name, version } }: Move) {
  const live = (yield* Projects.findLive(name))?.version
  if (live === former || live === version) return
  return yield* AdminError.of("deploy-in-progress", `another command has changed ${name} in the meantime; try again`)
})

/** Starts every version that can run beside its predecessor. Release commands cannot be undone, so they come last. */
export const start = Effect.fnUntraced(function*(moves: ReadonlyArray<Move>) {
  const { app = [], handler = [], release = [] } = Object.groupBy(moves, kindOf)
  const count = makeCounter("started", handler.length + app.length + release.length)
  // Ending each check at once lets its instance be evicted, so a project need not fit in memory.
  const check = (move: Move) => Effect.andThen(Effect.scoped(move.start), count)
  const run = (move: Move) => Effect.andThen(move.release, check(move))

  // A function may start by reading a database that another one migrates.
  yield* Effect.forEach(moves, (move) => move.migrate, { discard: true })
  yield* Effect.forEach(handler, check, { concurrency, discard: true })
  yield* Effect.forEach(app, run, { concurrency: appConcurrency, discard: true })
  yield* Effect.forEach(release, run, { discard: true })
  yield* Effect.forEach(moves, ensureUntouched, { discard: true })
})

/** Makes the versions live, and returns warnings. */
export const publish = Effect.fnUntraced(function*(moves: ReadonlyArray<Move>) {
  const count = makeCounter("switched", moves.length)
  const warnings: Array<string> = []
  const run = Effect.fnUntraced(function*(move: Move) {
    yield* ensureUntouched(move)
    const { name } = move.manifest
    for (const text of yield* Effect.uninterruptible(move.publish)) warnings.push(`${name}: ${text}`)
    yield* count
  })

  // A version with a volume stops its predecessor in order to start, so it cannot wait for the others. New functions
  // come next, because the changed ones may call them.
  const { added = [], changed = [], volume = [] } = Object.groupBy(
    moves,
    (move) => kindOf(move) === "volume" ? "volume" : move.former === undefined ? "added" : "changed"
  )
  for (const move of volume) yield* Effect.scoped(Effect.all([move.release, move.start, run(move)]))
  for (const batch of [added, changed]) yield* Effect.forEach(batch, run, { concurrency, discard: true })
  return warnings
})

/** Removes those of the functions that the project still owns. */
export const remove = Effect.fnUntraced(function*(owner: ProjectNames.Owner, names: ReadonlyArray<string>) {
  const count = makeCounter("removed", names.length)
  yield* Effect.forEach(
    names,
    Effect.fnUntraced(function*(name) {
      if (ProjectNames.isSame((yield* Projects.findLive(name))?.options?.project, owner)) {
        yield* FunctionRemoval.ensureRemoved(name)
      }
      yield* count
    }),
    { concurrency, discard: true }
  )
})

/** Waits until every gateway has the changes, or an active node has failed to confirm one. Returns warnings. */
export const confirm = Effect.fnUntraced(
  function*(names: ReadonlyArray<string>): Effect.fn.Return<ReadonlyArray<string>, never, Catalog> {
    const { follow, followActive } = yield* Catalog
    const [first, ...others] = names
    if (first === undefined) return []

    // Failed nodes are the same for every name, and must not end the wait for the others.
    const confirmOne = (name: string) =>
      Effect.filterOrFail(followActive(name), (nodes) => nodes.length === 0, (nodes) => nodes)
    const rest = Effect.match(Effect.forEach(others, confirmOne, { concurrency }), {
      onSuccess: () => [],
      onFailure: (nodes) => nodes
    })
    const nodes = [...new Set((yield* Effect.all([follow(first), rest], { concurrency: 2 })).flat())].sort()
    return nodes.length === 0
      ? []
      : [`${abridge(nodes, 5)} did not confirm the change, and will apply it once reachable`]
  }
)
