/** The way back: a function returns to an earlier version.
 *
 * Job: finds the version to return to, has it started where that can be tried, makes it live, and waits until every node serves it.
 * A version is code, files, limits and environment together, so all of them return.
 * A function that is being released in steps returns to the version that still serves the other calls.
 * Boundary: the catalog makes the change durable. Calls that have begun finish on the version they began on.
 * Invariants: F3. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Catalog } from "../catalog/Catalog.ts"
import { NotFound } from "../catalog/CatalogRpc.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Conflicts from "../catalog/Conflicts.ts"
import * as Manifest from "../functions/Manifest.ts"
import type { Starter } from "../functions/StartupCheck.ts"
import type { RolloutController } from "./RolloutController.ts"

/** There is no version to return to. Fault: the caller's. State: unchanged. Retry: with one of the versions that are kept. */
export class NoVersion extends Schema.TaggedError<NoVersion>()("NoVersion", {
  name: Schema.String,
  /** what was asked for; undefined: the one before */
  wanted: Schema.optionalKey(Schema.String),
  /** how many versions it could be */
  fitting: Schema.Finite
}) {
  override get message(): string {
    const list = `\`shoal versions ${this.name}\` lists the retained versions`
    if (this.wanted === undefined) return `${this.name} has no previous version, so specify one: ${list}`
    return this.fitting === 0
      ? `${this.name} has no version ${this.wanted}: ${list}`
      : `${this.fitting} versions of ${this.name} start with ${this.wanted}, so use a longer prefix: ${list}`
  }
}

export interface RolledBack {
  readonly manifest: Manifest.Manifest
  /** the version that served before */
  readonly former: string | undefined
  /** nodes that have not said in time that they serve it */
  readonly unconfirmed: ReadonlyArray<string>
}

/** The digits that a person gives of a version. */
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

/** The record of a function as the master has it now. */
const current = Effect.fnUntraced(function*(name: string) {
  const catalog = yield* Catalog
  yield* catalog.refresh
  const record = yield* catalog.describe(name)
  if (Option.isSome(record)) return record.value
  yield* catalog.resolve(name, undefined) // knows whether there was anybody to ask
  return yield* new NotFound({ name, unavailable: false })
})

/** Returns to the version before the present one, or to the one whose digest begins with `version`. Without a `starter`, or where the
 * node has no room to try it, the version is not started first: it has served before. */
export const rollback = Effect.fn("Rollback.rollback")(function*(options: {
  readonly name: string
  readonly version?: string | undefined
  readonly starter?: Starter | undefined
  readonly rollouts?: RolloutController["Service"] | undefined
}) {
  const { name, rollouts, starter, version } = options
  const catalog = yield* Catalog
  const record = yield* current(name)
  const live = CatalogState.current(record, Manifest.live)?.version
  const ended = rollouts === undefined ? undefined : Option.getOrUndefined(yield* rollouts.end(name))
  const next = ended?.from === live ? ended?.to : undefined
  const manifest = yield* Effect.fromResult(
    targetOf(record, next === undefined || version !== undefined ? version : live)
  )
  const former = next !== undefined && manifest.version === live ? next : live
  const dismissesConflict = version !== undefined && Conflicts.of(record).length > 0
  // a promotion that was decided may be about to make the new version live: this write comes before it, and it is refused
  if (live !== manifest.version || ended?.verdict?.outcome === "promoted" || dismissesConflict) {
    const publish = catalog.point({ manifest })
    yield* starter === undefined ? publish : starter(manifest, () => publish).pipe(
      Effect.catchIf(
        (error) => error._tag === "NotStarted" && (error.reason === "capacity" || error.reason === "closed"),
        () => publish
      )
    )
    yield* Effect.logInfo("a function was rolled back").pipe(
      Effect.annotateLogs({ function: name, version: manifest.version, former })
    )
  }
  const unconfirmed = yield* catalog.follow(name)
  return { manifest, former, unconfirmed } satisfies RolledBack
})
