/** Redeploys a function in `shoal dev` whenever one of its source files changes.
 *
 * If a file is saved during a deploy, the deploy is restarted. If the new version fails to compile or start, the
 * previous version keeps serving. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as TextFile from "../../os/text/TextFile.ts"
import type * as Deploy from "../commands/Deploy.ts"
import * as DeployBundle from "../deploy/DeployBundle.ts"
import * as StartupReport from "../deploy/StartupReport.ts"
import type { CommandError } from "../Failure.ts"
import type { Session } from "../Session.ts"
import * as DevVariables from "./DevVariables.ts"
import type * as DevView from "./DevView.ts"
import * as SourceWatch from "./SourceWatch.ts"

export interface Source {
  /** The path as given on the command line. */
  readonly path: string
  readonly bundle: DeployBundle.Bundle
  readonly flags?: DeployBundle.Flags
}

export interface Dependencies {
  readonly deploy: (bundle: DeployBundle.Bundle) => Effect.Effect<Deploy.Deployed, CommandError, Session>
  readonly show: (event: DevView.Event) => Effect.Effect<void>
  readonly packageFiles: SourceWatch.PackageFiles
}

/** How long to wait before reporting a compile error. Editors may save in several steps, so the error may come from a
 * half-written file. */
const errorDebounce = "250 millis"
/** Failed builds are retried at this interval even if no file changes, because the user may have installed a missing
 * package. */
const retryInterval = "1 second"

/** Deploys a function, shows the result and returns whether the version is live. */
const deploy = (
  { deploy, show }: Dependencies,
  bundle: DeployBundle.Bundle
): Effect.Effect<boolean, never, Session> =>
  Effect.matchEffect(deploy(bundle), {
    onSuccess: ({ name, started, version }) =>
      Effect.as(
        show({
          event: "deployed",
          name,
          version: version.slice(0, 12),
          bytes: bundle.assets?.bytes ?? bundle.code.byteLength,
          ...(started === undefined ? {} : { node: started.node, tookMs: started.tookMs })
        }),
        true
      ),
    onFailure: (error) => Effect.as(show(toBrokenEvent(bundle.name, error)), false)
  })

const toBrokenEvent = (name: string, error: CommandError): DevView.Event => {
  const start = Option.getOrUndefined(StartupReport.decodeFailure(error.answer))
  if (start === undefined) {
    // A compile error names its file, but a node's refusal may not say which function it is about.
    const isNamed = error.reason === "not-bundled" || error.message.startsWith(`${name} `)
    const message = isNamed ? error.message : `${name} was not deployed: ${error.message}`
    return { event: "broken", name, reason: error.reason ?? "failed", message }
  }
  const { lines, node, reason, serving, source } = start
  return { event: "broken", name, reason, message: error.message, node, source, lines, serving }
}

/** Returns bytes that change whenever the function's code, assets or settings change. */
const contentOf = (bundle: DeployBundle.Bundle): Uint8Array => {
  const { code, domains, options, assets, settings: { env, limits } } = bundle
  const local = DevVariables.filesOf(bundle).map(TextFile.readSync)
  return Buffer.concat([assets?.index ?? code, Buffer.from(JSON.stringify([env, limits, options, domains, local]))])
}

/** A function that has been deployed once. */
export interface Running extends Source {
  readonly content: Uint8Array
  readonly isLive: boolean
}

/** Notes the content before the deploy reads the local variables, so that `follow` finds any edit since then. */
export const start = Effect.fnUntraced(function*(dependencies: Dependencies, source: Source) {
  const content = contentOf(source.bundle)
  return { ...source, content, isLive: yield* deploy(dependencies, source.bundle) } satisfies Running
})

/** Watches and redeploys one function until interrupted. */
export const follow = Effect.fnUntraced(
  function*(dependencies: Dependencies, { bundle: first, flags, path, ...deployed }: Running) {
    const watch = yield* SourceWatch.make(dependencies.packageFiles)
    const { name } = first
    const last: { content: Uint8Array | undefined; isLive: boolean } = deployed
    let reported = ""
    let lastError = ""
    /** Forces another build when the set of input files changes, because a newly added file may have been edited before
     * the watcher started tracking it. */
    let isNew = yield* watch.follow([path, ...first.inputs, ...DevVariables.filesOf(first)])
    let isSaved = false
    while (true) {
      if (!isSaved && !isNew) {
        yield* watch.changed
        isSaved = true
      }
      const built = yield* Effect.result(DeployBundle.make(path, flags))
      if (Result.isFailure(built)) {
        const { failure } = built
        isSaved = true
        // A build command changes the files on every attempt, so a repeated error is reported anyway.
        const isRepeated = failure.message === lastError
        lastError = failure.message
        if (Option.isSome(yield* Effect.timeoutOption(watch.changed, errorDebounce)) && !isRepeated) continue
        if (failure.message !== reported) yield* dependencies.show(toBrokenEvent(name, failure))
        reported = failure.message
        last.content = undefined
        yield* Effect.timeoutOption(watch.changed, retryInterval)
        continue
      }
      const bundle = { ...built.success, name }
      const content = contentOf(bundle)
      const isSame = last.content !== undefined && Buffer.compare(last.content, content) === 0
      // Skip unchanged code, unless it failed to start and the user saved it again to retry.
      const isDone = isSame && (last.isLive || !isSaved)
      isNew = yield* watch.follow([path, ...bundle.inputs, ...DevVariables.filesOf(bundle)])
      isSaved = false
      reported = ""
      lastError = ""
      if (isDone) continue
      last.content = content
      last.isLive = false
      yield* dependencies.show({ event: "saved", name })
      const done = yield* Effect.raceFirst(
        Effect.asSome(deploy(dependencies, bundle)),
        Effect.as(watch.changed, Option.none<boolean>())
      )
      if (Option.isNone(done)) isSaved = true
      else last.isLive = done.value
    }
  }
)
