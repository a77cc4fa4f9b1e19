/** Rolls a function back to an earlier version, including its assets and settings. The variables of `shoal env` stay
 * as they are, unless the caller names the version.
 *
 * During a rollout, the default target is the baseline. In-flight calls finish on the version they started on.
 * Invariants: F3 (a planned change drops no call). */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import type { Starter } from "../../contract/StartupCheck.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { Invalid, NotFound } from "../catalog/CatalogRpc.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Conflicts from "../catalog/Conflicts.ts"
import * as EnvVariables from "../catalog/EnvVariables.ts"
import * as Versions from "../stored/Versions.ts"
import type { RolloutController } from "./RolloutController.ts"

/** The rollback target is missing or ambiguous. The live version is unchanged. Retry with a version that
 * `shoal versions` lists. */
export class NoVersion extends Schema.TaggedError<NoVersion>()("NoVersion", {
  name: Schema.String,
  /** The requested prefix. Absent if the caller wanted the previous version. */
  wanted: Schema.optionalKey(Schema.String),
  /** The number of matching versions. */
  fitting: Schema.Finite
}) {
  override get message(): string {
    const list = `run \`shoal versions ${this.name}\` to list the retained versions`
    if (this.wanted === undefined) {
      return `${this.name} has no previous version, apart from changes of \`shoal env\`, which a rollback keeps. ` +
        `Specify the version to roll back to: ${list}`
    }
    return this.fitting === 0
      ? `${this.name} has no version ${this.wanted}: ${list}`
      : `${this.fitting} versions of ${this.name} start with ${this.wanted}, so use a longer prefix: ${list}`
  }
}

export interface RolledBack {
  readonly manifest: Manifest.Manifest
  /** The version that was serving before the rollback. */
  readonly former: string | undefined
  /** Nodes that did not confirm the rollback in time. */
  readonly unconfirmed: ReadonlyArray<string>
}

const digits = /^[0-9a-f]{1,64}$/

const targetOf = (
  record: CatalogState.FunctionRecord,
  wanted: string | undefined
): Result.Result<Manifest.Manifest, NoVersion> => {
  const { name } = record
  if (wanted === undefined) {
    const before = CatalogState.previous(record, Manifest.live)
    return before === undefined ? Result.fail(new NoVersion({ name, fitting: 0 })) : Result.succeed(before)
  }
  const text = wanted.trim().replace(/^@/, "").toLowerCase()
  const fitting = digits.test(text) ? record.versions.filter(({ manifest }) => manifest.version.startsWith(text)) : []
  const [only] = fitting
  return only === undefined || fitting.length > 1
    ? Result.fail(new NoVersion({ name, wanted: wanted.slice(0, 100), fitting: fitting.length }))
    : Result.succeed(only.manifest)
}

/** Reads a function's record after syncing with the master. */
const current = Effect.fnUntraced(function*(name: string) {
  const catalog = yield* Catalog
  yield* catalog.refresh
  const record = yield* catalog.describe(name)
  if (Option.isSome(record)) return record.value
  yield* catalog.resolve(name, undefined) // Reports `unavailable` if no peer responds.
  return yield* new NotFound({ name, unavailable: false })
})

/** Returns `target` with the variables of `shoal env` that `live` has. */
const withVariablesOf = Effect.fnUntraced(function*(live: Manifest.Manifest | undefined, target: Manifest.Manifest) {
  const names = live === undefined ? [] : EnvVariables.differences(live, target)
  if (names.length === 0) return target

  const draft = EnvVariables.copy(target, names, live)
  if (!Schema.is(Manifest.Manifest)(draft)) {
    return yield* new Invalid({
      detail: `the previous version of ${target.name} has no room for the variables of \`shoal env\`: ` +
        `unset some, or roll back without them with --to ${target.version.slice(0, 12)}`
    })
  }
  const limits = Versions.toGiven(draft.limits, Manifest.defaults)
  return yield* (yield* Catalog).identify({ ...draft, limits }, { bundle: draft.bundle, size: draft.size })
})

/** Rolls back to the version whose ID starts with `version`, or to the previous version by default. The startup check
 * is skipped if there is no `starter` or the node has no spare capacity. This is acceptable because the target version
 * has run before. */
export const rollback = Effect.fn("Rollback.rollback")(function*<E = never, R = never>(options: {
  readonly name: string
  readonly version?: string | undefined
  readonly starter?: Starter | undefined
  readonly rollouts?: RolloutController["Service"] | undefined
  /** Can reject the target version, unless it is already live. */
  readonly check?: (manifest: Manifest.Manifest) => Effect.Effect<void, E, R>
  /** Can reject it after the startup check. */
  readonly verify?:
    | ((manifest: Manifest.Manifest, check: { readonly hasStarted: boolean }) => Effect.Effect<void, E, R>)
    | undefined
}) {
  const { name, rollouts, starter, version } = options
  const catalog = yield* Catalog
  const record = yield* current(name)
  const live = CatalogState.current(record, Manifest.live)?.version
  const ended = rollouts === undefined ? undefined : Option.getOrUndefined(yield* rollouts.end(name))
  const next = ended?.from === live ? ended?.to : undefined
  const target = yield* Effect.fromResult(
    targetOf(record, next === undefined || version !== undefined ? version : live)
  )
  const manifest = version === undefined ? yield* withVariablesOf(CatalogState.liveOf(record), target) : target
  if (manifest.version !== live) yield* options.check?.(manifest) ?? Effect.void
  const former = next !== undefined && manifest.version === live ? next : live
  const dismissesConflict = version !== undefined && Conflicts.of(record).length > 0
  // If a promotion is pending, move the alias even though the target is already live. The promotion's compare-and-swap
  // then fails, so it cannot undo this rollback.
  if (live !== manifest.version || ended?.verdict?.outcome === "promoted" || dismissesConflict) {
    const publish = (hasStarted: boolean) =>
      Effect.andThen(
        options.verify?.(manifest, { hasStarted }) ?? Effect.void,
        catalog.point({ manifest, ...manifest !== target && { returnsTo: target.version } })
      )
    yield* starter === undefined ? publish(false) : starter(manifest).pipe(
      Effect.as(true),
      Effect.catchIf(({ reason }) => reason === "capacity" || reason === "closed", () => Effect.succeed(false)),
      Effect.flatMap(publish),
      Effect.scoped
    )
    yield* Effect.logInfo("function rolled back").pipe(
      Effect.annotateLogs({ function: name, version: manifest.version, former })
    )
  }
  const unconfirmed = yield* catalog.follow(name)
  return { manifest, former, unconfirmed } satisfies RolledBack
})
