/** Runs the functions of a project in `shoal dev`, and follows the functions that it gains and loses. */
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Result from "effect/Result"
import * as Project from "../../platform/declaration/Project.ts"
import * as DeployBundle from "../deploy/DeployBundle.ts"
import type { CommandError } from "../Failure.ts"
import * as ProjectOption from "../project/ProjectOption.ts"
import type { Session } from "../Session.ts"
import * as DevFunctions from "./DevFunctions.ts"

export interface Dependencies extends DevFunctions.Dependencies {
  readonly remove: (name: string) => Effect.Effect<unknown, CommandError, Session>
}

const pollInterval = "2 seconds"

/** Replaces each project with the paths of its functions. */
export const expand = (paths: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<string>, CommandError> =>
  Effect.forEach(paths, (path) =>
    Project.isAt(path)
      ? Effect.map(ProjectOption.load(path), ({ functions }) => functions.map((member) => member.path))
      : Effect.succeed([path])).pipe(Effect.map((lists) => lists.flat()))

/** Redeploys each function when it changes, until interrupted. */
export const follow = Effect.fnUntraced(function*(
  dependencies: Dependencies,
  { flags, initial, paths }: {
    readonly paths: ReadonlyArray<string>
    readonly flags: DeployBundle.Flags
    readonly initial: ReadonlyArray<DevFunctions.Running>
  }
) {
  const fibers = yield* FiberMap.make<string, void, never>()
  const names = new Map<string, string>()
  let added = 0
  const watch = (source: DevFunctions.Running) => {
    added++
    names.set(source.path, source.bundle.name)
    return FiberMap.run(fibers, source.path, Effect.scoped(DevFunctions.follow(dependencies, source)))
  }
  yield* Effect.forEach(initial, watch)

  const update = Effect.gen(function*() {
    const wanted = yield* expand(paths)
    for (const [path, name] of [...names].filter(([path]) => !wanted.includes(path))) {
      yield* FiberMap.remove(fibers, path)
      names.delete(path)
      yield* dependencies.remove(name)
    }

    for (const path of wanted.filter((path) => !names.has(path))) {
      const own = DeployBundle.flagsAt(flags, added)
      const bundle = yield* DeployBundle.make(path, own)
      yield* watch(yield* DevFunctions.start(dependencies, { path, bundle, flags: own }))
    }
  })

  let reported = ""
  const poll = Effect.gen(function*() {
    const result = yield* Effect.result(Effect.delay(update, pollInterval))
    const message = Result.isFailure(result) ? result.failure.message : ""
    if (message !== "" && message !== reported) {
      yield* dependencies.show({ event: "broken", name: Project.fileName, reason: "not-bundled", message })
    }
    reported = message
  })
  return yield* Effect.raceFirst(
    paths.some(Project.isAt) ? Effect.forever(poll) : Effect.never,
    Effect.andThen(FiberMap.join(fibers), Effect.never)
  )
})
