/** Sets, lists and removes the secrets that functions receive as environment variables. No operation reveals a secret's
 * value. */
import * as Clock from "effect/Clock"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { isName, nameRule } from "../../contract/options/Secrets.ts"
import type { NoMaster } from "../../library/cluster/ClusterError.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as Aliases from "../catalog/Aliases.ts"
import { Catalog, Invalid, NotDurable } from "../catalog/Catalog.ts"
import * as CatalogFeed from "../catalog/CatalogFeed.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import { type SealError, Sealing } from "./Sealing.ts"
import { kind, next, type Write } from "./SecretRecord.ts"
import type { Changed, Listed } from "./SecretSchemas.ts"
import * as SecretValue from "./SecretValue.ts"

const maxSecrets = 1000

export const changes = Metric.counter("shoal_secret_changes_total", {
  description: "Secrets that were set or removed through this node",
  incremental: true
})

/** A secret does not exist, or cannot be removed because a function uses it. Nothing changed. */
export class SecretError extends Schema.TaggedError<SecretError>()("SecretError", {
  reason: Schema.Literals(["no-secret", "secret-in-use"]),
  message: Schema.String
}) {}

export interface SecretStore {
  /** With `gradual`, each instance keeps the old value until its successor is ready. */
  readonly set: (
    name: string,
    value: Redacted.Redacted<string>,
    options?: { readonly gradual: boolean }
  ) => Effect.Effect<Changed, Invalid | SealError>
  /** Fails if a live, aliased or canary version uses the secret, unless `force` is set. */
  readonly remove: (
    name: string,
    options: { readonly force: boolean }
  ) => Effect.Effect<Changed, Invalid | SecretError | NotDurable | NoMaster>
  readonly list: Effect.Effect<ReadonlyArray<Listed>>
  /** Fails unless all of these secrets are set. */
  readonly require: (names: ReadonlyArray<string>) => Effect.Effect<void, SecretError>
}

const stored = Effect.gen(function*() {
  const records = yield* (yield* Catalog).values(kind)
  return new Map(records.filter(([, { sealed }]) => sealed !== undefined).map(([, record]) => [record.name, record]))
})

/** Maps each secret to the functions whose live, aliased or canary versions use it. */
const usage = Effect.gen(function*() {
  const { state } = (yield* CatalogNode).recordStore
  const users = new Map<string, Set<string>>()
  for (const record of yield* (yield* Catalog).list) {
    if (record.versions.every(({ manifest }) => manifest.options?.secrets === undefined)) continue
    for (const [alias, version] of Object.entries(CatalogState.targets(record))) {
      // The `rollout` alias remains after a rollout ends, so count it only while the rollout is active.
      if (alias === Aliases.rollout && CatalogFeed.splitOf(state, record.name) === undefined) continue
      for (const name of Object.values(CatalogState.manifestOf(record, version)?.options?.secrets ?? {})) {
        users.set(name, (users.get(name) ?? new Set<string>()).add(record.name))
      }
    }
  }
  return users
})

const usersOf = (name: string) => Effect.map(usage, (users) => [...users.get(name) ?? []])

const checkName = (name: string): Effect.Effect<void, Invalid> =>
  isName(name) ? Effect.void : Effect.fail(new Invalid({ detail: `a secret's name must be ${nameRule}` }))

/** Stores a value, or a tombstone if `sealed` is undefined, and waits for the gateways to receive it. */
const write = Effect.fnUntraced(function*(change: Omit<Write, "now">) {
  const { isGradual, name, sealed } = change
  const catalog = yield* Catalog
  // Record names must be DNS labels, so use a hash of the secret's name.
  const digest = yield* (yield* Digest.Digest).digestHex(Digest.sha256, new TextEncoder().encode(name))
  const id = Manifest.FunctionName.make(digest.slice(0, 32))
  const now = yield* Clock.currentTimeMillis
  const { updatedAt } = yield* catalog.update(
    kind,
    id,
    (previous) => Result.succeed(next(previous, { ...change, now }))
  ).pipe(
    Effect.catchTag(
      "NotDurable",
      ({ copies, detail, needed }) =>
        new NotDurable({ name: sealed === undefined ? `the removal of ${name}` : name, copies, needed, detail })
    )
  )
  yield* Metric.update(changes, 1)
  yield* Effect.annotateLogs(Effect.logInfo(sealed === undefined ? "a secret was removed" : "a secret was set"), {
    name,
    ...(isGradual && { gradual: true })
  })
  return { name, pending: yield* catalog.follow(id), usedBy: yield* usersOf(name), ...isGradual && { updatedAt } }
})

const set = Effect.fn("Secrets.set")(function*(name: string, value: Redacted.Redacted<string>, isGradual: boolean) {
  yield* checkName(name)
  const problem = SecretValue.findProblem(Redacted.value(value))
  if (problem !== undefined) return yield* new Invalid({ detail: problem })
  const existing = yield* stored
  if (existing.size >= maxSecrets && !existing.has(name)) {
    return yield* new Invalid({
      detail: `the cluster has reached its limit of ${maxSecrets} secrets: remove one first`
    })
  }
  return yield* write({ name, sealed: yield* (yield* Sealing).seal(value), isGradual })
})

const remove = Effect.fn("Secrets.remove")(function*(name: string, force: boolean) {
  yield* checkName(name)
  yield* (yield* Catalog).refresh
  if (!(yield* stored).has(name)) {
    return yield* new SecretError({ reason: "no-secret", message: `no secret ${name}; see \`shoal secret list\`` })
  }
  const users = yield* usersOf(name)
  if (users.length === 0 || force) return yield* write({ name, sealed: undefined, isGradual: false })
  const listed = abridge(users, 5)
  return yield* new SecretError({
    reason: "secret-in-use",
    message:
      `${name} is used by ${listed}: redeploy without the secret first, or pass --force to remove it and stop the functions that use it`
  })
})

const list = Effect.gen(function*() {
  const records = yield* stored
  const users = yield* usage
  const sealing = yield* Sealing
  const names = [...new Set([...records.keys(), ...users.keys()])].sort()
  return yield* Effect.forEach(
    names,
    Effect.fnUntraced(function*(name): Effect.fn.Return<Listed> {
      const { sealed, updatedAt = null } = records.get(name) ?? {}
      const status = sealed === undefined
        ? "missing"
        : (yield* Effect.isSuccess(sealing.open(sealed)))
        ? "set"
        : "unreadable"
      return { name, status, updatedAt, usedBy: [...users.get(name) ?? []] }
    })
  )
})

const requireAll = Effect.fn("Secrets.require")(function*(names: ReadonlyArray<string>) {
  const findMissing = Effect.map(stored, (records) => [...new Set(names)].filter((name) => !records.has(name)))
  if (names.length === 0 || (yield* findMissing).length === 0) return
  yield* (yield* Catalog).refresh
  const missing = yield* findMissing
  if (missing.length === 0) return
  return yield* new SecretError({
    reason: "no-secret",
    message: missing.length === 1
      ? `the secret ${missing[0]} is not set: run \`shoal secret set ${missing[0]}\` first`
      : `the secrets ${missing.join(", ")} are not set: run \`shoal secret set NAME\` for each one first`
  })
})

export type Dependencies = Catalog | CatalogNode | Sealing | Digest.Digest

export const make: Effect.Effect<SecretStore, never, Dependencies> = Effect.map(
  Effect.context<Dependencies>(),
  (context) => ({
    set: (name, value, options) => Effect.provideContext(set(name, value, options?.gradual ?? false), context),
    remove: (name, { force }) => Effect.provideContext(remove(name, force), context),
    list: Effect.provideContext(list, context),
    require: (names) => Effect.provideContext(requireAll(names), context)
  })
)
