/** Limits the size of the key-value namespaces of a preview or an environment. */
import * as Effect from "effect/Effect"
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import * as AdminError from "../api/AdminError.ts"
import { Kv } from "../kv/Kv.ts"
import * as NamespaceLimits from "../kv/NamespaceLimits.ts"
import * as ProjectGrant from "../tokens/ProjectGrant.ts"
import type { ProjectRecord } from "./ProjectRecord.ts"

/** An environment has no default, because its data is meant to last. The store keeps room for production anyway. */
const previewBytes = 16 * 2 ** 20

/** Returns the record to store. A limit that an administrator has set stays. */
export const apply = Effect.fnUntraced(function*(
  { namespaceBytes: former, ...record }: ProjectRecord,
  versions: ReadonlyArray<ProjectGrant.Version>,
  requested: number | undefined
): Effect.fn.Return<ProjectRecord, KvLink.Failure, Kv> {
  const namespaces = new Set(versions.flatMap(ProjectGrant.namespacesOf))
  const namespaceBytes = requested ?? (record.isEnvironment ? undefined : previewBytes)
  if ((namespaceBytes ?? former) === undefined || namespaces.size === 0) return record

  const kv = yield* Kv
  const limits = yield* NamespaceLimits.list(kv)
  yield* Effect.forEach(
    [...namespaces].filter((name) => (limits.get(name) ?? former) === former && limits.get(name) !== namespaceBytes),
    (name) => NamespaceLimits.set(kv, name, namespaceBytes),
    { concurrency: 32, discard: true }
  )
  return namespaceBytes === undefined ? record : { ...record, namespaceBytes }
}, Effect.mapError(({ message }) => AdminError.unavailable(`cannot limit the copy's namespaces: ${message}`)))
