/** Stores the logs of a project's history in pages, because a catalog value is small. */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Manifest from "../../contract/Manifest.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as Sha256 from "../../os/Sha256.ts"
import * as AdminError from "../api/AdminError.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Kind from "../catalog/Kind.ts"
import { hasHistory, outlineKind, type Page, pageKind, type ProjectRecord, stored, type Undo } from "./ProjectRecord.ts"

type Log = ReadonlyArray<Undo>

/** Leaves room for a page's other fields. */
const pageLength = Kind.maxLength - 200
/** The IDs must fit in the project's record. */
const maxPages = 4000
const domainsPerEntry = 20
const maxKeyLength = 56

/** An environment's key can be too long for the name of a value. */
const nameOf = (key: string, id: number): Manifest.FunctionName => {
  const prefix = key.length <= maxKeyLength ? key : Sha256.hex(new TextEncoder().encode(key)).slice(0, maxKeyLength)
  return Manifest.FunctionName.make(`${prefix}--${id}`)
}

const keyOf = ({ owner }: ProjectRecord): string => ProjectNames.keyOf(owner)

const lengthOf = (value: Log | Undo): number => JSON.stringify(value).length + 1

const put = (page: Page) =>
  Effect.uninterruptible(
    Catalog.use(({ update }) => update(pageKind, nameOf(page.project, page.id), () => Result.succeed(page)))
  )

export const usedBy = ({ head = [], revisions }: ProjectRecord): ReadonlyArray<number> => [
  ...revisions.flatMap(({ pages }) => pages),
  ...head
]

const readAs = Effect.fnUntraced(function*<Value>(
  kind: Kind.Kind<Value>,
  record: ProjectRecord,
  ids: ReadonlyArray<number>
) {
  const name = keyOf(record)
  const catalog = yield* Catalog
  const pages = Option.all(yield* Effect.forEach(ids, (id) => catalog.value(kind, nameOf(name, id))))
  if (Option.isSome(pages)) return pages.value
  return yield* AdminError.unavailable(`this node lacks part of the history of ${name}; try again`)
})

export const read = (record: ProjectRecord, ids: ReadonlyArray<number>) =>
  Effect.map(readAs(pageKind, record, ids), (pages): Log => pages.flatMap(({ entries }) => entries))

/** Like `read`, but faster, because each entry has only its version's ID, as if the version had been erased. */
export const readOutline = (record: ProjectRecord, ids: ReadonlyArray<number>) =>
  Effect.map(
    readAs(outlineKind, record, ids),
    (pages): Log =>
      pages.flatMap(({ entries }) => entries).map(({ before, ...entry }) =>
        typeof before === "string" ? { ...entry, before } : { ...entry, before: "erased", version: before.version }
      )
  )

/** Returns the pages that a record uses, as they are stored. */
export const readStored = Effect.fnUntraced(function*(record: ProjectRecord) {
  const catalog = yield* Catalog
  const pages = yield* Effect.forEach(
    usedBy(record),
    (id) => catalog.value(stored.page.kind, nameOf(keyOf(record), id))
  )
  return Array.getSomes(pages)
})

const withoutManifest = (entry: Undo): Undo =>
  typeof entry.before === "string" ? entry : { ...entry, before: "erased", version: entry.before.version }

/** Splits an entry that exceeds a page. Of a manifest that does so by itself, only the ID is kept. */
const fit = (entry: Undo): Log => {
  if (lengthOf(entry) <= pageLength) return [entry]
  const alone = { ...entry, domains: [] }
  const short = withoutManifest(alone)
  const rest = Array.chunksOf(entry.domains, domainsPerEntry).map((domains) => ({ ...short, domains }))
  return [lengthOf(alone) <= pageLength ? alone : short, ...rest]
}

const paginate = (log: Log): ReadonlyArray<Log> => {
  const pages: Array<Array<Undo>> = []
  let room = 0
  for (const entry of log.flatMap(fit)) {
    const length = lengthOf(entry)
    if (length > room) {
      pages.push([])
      room = pageLength
    }
    pages.at(-1)?.push(entry)
    room -= length
  }
  return pages
}

/** Writes a log to pages that the record does not use, and returns their IDs. */
export const write = Effect.fnUntraced(function*(record: ProjectRecord, log: Log) {
  const pages = paginate(log)
  const used = new Set(usedBy(record))
  if (used.size + pages.length > maxPages) {
    return yield* AdminError.badRequest("the project's history is full: split the project")
  }

  const ids: Array<number> = []
  let id = 0
  for (const entries of pages) {
    while (used.has(id)) id++
    yield* put({ project: keyOf(record), id, entries })
    ids.push(id++)
  }
  return ids
})

/** Like `write`, but reuses the head's well-filled pages, so that a small change to a large project writes little. */
export const writeHead = Effect.fnUntraced(function*(record: ProjectRecord, log: Log) {
  const identityOf = ({ before, domains, name }: Undo): string =>
    JSON.stringify([name, typeof before === "string" ? before : before.version, domains])
  const rest = new Map(log.map((entry) => [identityOf(entry), entry]))
  const reused: Array<number> = []
  for (const id of record.head ?? []) {
    const entries = yield* read(record, [id])
    const isCurrent = entries.every((entry) => entry.before !== "erased" && rest.has(identityOf(entry)))
    if (!isCurrent || lengthOf(entries) < pageLength / 2) continue
    for (const entry of entries) rest.delete(identityOf(entry))
    reused.push(id)
  }
  return [...reused, ...yield* write(record, [...rest.values()])]
})

/** Empties the pages that the record does not use, which frees their code. Call it with the lock held. */
export const sweep = Effect.fnUntraced(function*(record: ProjectRecord) {
  if (!hasHistory(record)) return
  const used = new Set(usedBy(record))
  for (const [, page] of yield* (yield* Catalog).values(pageKind)) {
    if (page.project === keyOf(record) && page.entries.length > 0 && !used.has(page.id)) {
      yield* put({ ...page, entries: [] })
    }
  }
})

const holds = (name: string, version?: string) => ({ before }: Undo): boolean =>
  typeof before !== "string" && before.name === name && (version ?? before.version) === before.version

/** The versions that the history of any project holds. */
export const versions: Effect.Effect<ReadonlyArray<Manifest.Manifest>, never, Catalog> = Catalog.use(({ values }) =>
  Effect.map(
    values(pageKind),
    (all) =>
      all.flatMap(([, { entries }]) => entries.flatMap(({ before }) => typeof before === "string" ? [] : [before]))
  )
)

/** Finds the pages of any project that hold a function, or one version of it. */
export const find = (name: string, version?: string) =>
  Catalog.use(({ values }) =>
    Effect.map(values(pageKind), (all) => all.filter(([, { entries }]) => entries.some(holds(name, version))))
  )

/** Deletes a version, or all versions of a function, from every project's history. */
export const erase = Effect.fnUntraced(function*(name: string, version?: string) {
  const catalog = yield* Catalog
  for (const [key, page] of yield* find(name, version)) {
    const without = (entry: Undo): Undo => {
      if (typeof entry.before === "string" || !holds(name, version)(entry)) return entry
      // A revision does not need a removed function that the project adopted only later.
      const owner = entry.before.options?.project
      const isOwn = owner !== undefined && ProjectNames.keyOf(owner) === page.project
      return isOwn || version !== undefined ? withoutManifest(entry) : { ...entry, before: "absent" }
    }
    yield* catalog.update(
      pageKind,
      key,
      (latest = page) => Result.succeed({ ...latest, entries: latest.entries.map(without) })
    )
  }
})
