/** Keeps the functions of `shoal dev` what their files are: each is deployed again whenever something it is made of is saved.
 *
 * A save during a deploy ends that and begins the next. A version that does not start or compile is reported, and
 * the one before it continues to serve. A file that is broken for a moment is not reported: editors save in steps.
 * Boundary: `SourceWatch` notices changes, the node decides whether a version starts, `DevView` has the text. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Deploy from "../commands/Deploy.ts"
import type { CommandError } from "../Failure.ts"
import type { Session } from "../Session.ts"
import * as StartupReport from "../StartupReport.ts"
import type * as DevView from "./DevView.ts"
import * as SourceWatch from "./SourceWatch.ts"

export interface Source {
  /** As the user named it. */
  readonly path: string
  readonly bundle: Deploy.Bundle
}

export interface Around {
  readonly deploy: (bundle: Deploy.Bundle) => Effect.Effect<Deploy.Deployed, CommandError, Session>
  readonly show: (event: DevView.Event) => Effect.Effect<void>
}

/** How long a file may be broken before that is reported. */
const moment = "250 millis"
/** What does not compile is tried again without a save: a package may have been installed meanwhile. */
const again = "1 second"

/** Deploys a function; what came of it is shown. True: the version is live. */
export const deploy = ({ deploy, show }: Around, bundle: Deploy.Bundle): Effect.Effect<boolean, never, Session> =>
  Effect.matchEffect(deploy(bundle), {
    onSuccess: ({ name, started, version }) =>
      Effect.as(
        show({
          event: "deployed",
          name,
          version: version.slice(0, 12),
          bytes: bundle.code.byteLength,
          ...(started === undefined ? {} : { node: started.node, tookMs: started.tookMs })
        }),
        true
      ),
    onFailure: (error) => Effect.as(show(brokenOf(bundle.name, error)), false)
  })

const brokenOf = (name: string, error: CommandError): DevView.Event => {
  const start = Option.getOrUndefined(StartupReport.failed(error.answer))
  if (start === undefined) {
    return { event: "broken", name, reason: error.reason ?? "failed", message: error.message }
  }
  const { lines, node, reason, serving, source } = start
  return { event: "broken", name, reason, message: error.message, node, source, lines, serving }
}

/** What decides whether a save made another function: its code, and the files that travel with it. */
const contentOf = ({ code, parcel }: Deploy.Bundle): Uint8Array => parcel?.index ?? code

/** Follows one function for as long as it runs. `isLive`: its first version is. */
export const follow = Effect.fnUntraced(function*(around: Around, { bundle: first, path }: Source, isLive: boolean) {
  const watch = yield* SourceWatch.make
  const { name } = first
  const last: { content: Uint8Array | undefined; isLive: boolean } = { content: contentOf(first), isLive }
  let reported = ""
  /** Files that are new to the function may have changed since they were read. */
  let isNew = yield* watch.follow([path, ...first.inputs])
  let isSaved = false
  while (true) {
    if (!isSaved && !isNew) {
      yield* watch.changed
      isSaved = true
    }
    const built = yield* Effect.result(Deploy.bundle(path))
    if (Result.isFailure(built)) {
      const { failure } = built
      isSaved = true
      if (Option.isSome(yield* Effect.timeoutOption(watch.changed, moment))) continue
      if (failure.message !== reported) yield* around.show(brokenOf(name, failure))
      reported = failure.message
      last.content = undefined
      yield* Effect.timeoutOption(watch.changed, again)
      continue
    }
    const bundle = { ...built.success, name }
    const content = contentOf(bundle)
    const isSame = last.content !== undefined && Buffer.compare(last.content, content) === 0
    // Who saves a version again that did not start wants it tried again.
    const isDone = isSame && (last.isLive || !isSaved)
    isNew = yield* watch.follow([path, ...bundle.inputs])
    isSaved = false
    reported = ""
    if (isDone) continue
    last.content = content
    last.isLive = false
    yield* around.show({ event: "saved", name })
    const done = yield* Effect.raceFirst(
      Effect.asSome(deploy(around, bundle)),
      Effect.as(watch.changed, Option.none<boolean>())
    )
    if (Option.isNone(done)) isSaved = true
    else last.isLive = done.value
  }
})
