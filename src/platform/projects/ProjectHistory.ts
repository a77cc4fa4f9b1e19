/** A project's undo log. An entry is durable before the change that it undoes, so a rollback can follow a crash at any
 * step. The earliest entry for a function or a domain decides. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as AdminError from "../api/AdminError.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Kind from "../catalog/Kind.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as ProjectRecord from "./ProjectRecord.ts"
import * as Projects from "./Projects.ts"

type Record = ProjectRecord.ProjectRecord
type Entries = ReadonlyArray<ProjectRecord.Undo>

const { pageKind } = ProjectRecord
/** Leaves room for a page's other fields. */
const pageLength = Kind.maxLength - 200
/** The IDs must fit in the project's record. */
const maxPages = 4000

const nameOf = (project: string, id: number): Manifest.FunctionName => Manifest.FunctionName.make(`${project}--${id}`)

const write = (page: ProjectRecord.Page) =>
  Effect.uninterruptible(
    Catalog.use(({ update }) => update(pageKind, nameOf(page.project, page.id), () => Result.succeed(page)))
  )

const pagesOf = ({ revisions }: Record): ReadonlySet<number> => new Set(revisions.flatMap(({ pages }) => pages))

/** Reads the log of some revisions, oldest entry first. */
export const read = Effect.fnUntraced(
  function*({ owner: { name } }: Record, revisions: ReadonlyArray<ProjectRecord.Revision>) {
    const catalog = yield* Catalog
    const pages = Option.all(
      yield* Effect.forEach(revisions.flatMap(({ pages }) => pages), (id) => catalog.value(pageKind, nameOf(name, id)))
    )
    if (Option.isNone(pages)) {
      return yield* AdminError.unavailable(
        `this node lacks part of the history of ${name}; try again`
      )
    }
    return pages.value.flatMap(({ entries }) => entries)
  }
)

const paginate = (entries: Entries): ReadonlyArray<Entries> => {
  const pages: Array<Array<ProjectRecord.Undo>> = []
  let room = 0
  for (const entry of entries) {
    const length = JSON.stringify(entry).length + 1
    if (length > room) {
      pages.push([])
      room = pageLength
    }
    pages.at(-1)?.push(entry)
    room -= length
  }
  return pages
}

/** Adds entries to the unfinished revision. A preview has none, and keeps no log. */
export const append = Effect.fnUntraced(function*(record: Record, entries: Entries) {
  const latest = ProjectRecord.unfinished(record)
  if (latest === undefined) return record

  const logged = yield* read(record, [latest])
  const names = new Set(logged.map(({ name }) => name))
  const domains = new Set(logged.flatMap((entry) => entry.domains.map(({ domain }) => domain)))
  const added = entries.filter((entry) =>
    !names.has(entry.name) || entry.domains.some(({ domain }) => !domains.has(domain))
  )
  const large = added.find((entry) => JSON.stringify(entry).length > pageLength)
  if (large !== undefined) {
    return yield* AdminError.badRequest(
      `the settings of ${large.name} are too large for the project's history: deploy it alone with fewer variables, or remove it`
    )
  }

  const pages = paginate(added)
  const used = pagesOf(record)
  if (used.size + pages.length > maxPages) {
    return yield* AdminError.badRequest("the project's history is full: split the project")
  }

  const ids: Array<number> = []
  let id = 0
  for (const page of pages) {
    while (used.has(id)) id++
    yield* write({ project: record.owner.name, id, entries: page })
    ids.push(id++)
  }
  return yield* Projects.replace(
    record,
    ProjectRecord.withLatest(record, { ...latest, pages: [...latest.pages, ...ids] })
  )
})

/** Empties the pages that no revision uses, which frees their code. Call it with the lock held. */
export const sweep = Effect.fnUntraced(function*(record: Record) {
  if (record.owner.preview !== undefined) return
  const used = pagesOf(record)
  for (const [, page] of yield* (yield* Catalog).values(pageKind)) {
    if (page.project === record.owner.name && page.entries.length > 0 && !used.has(page.id)) {
      yield* write({ ...page, entries: [] })
    }
  }
})

/** Deletes a version, or all versions of a function, from every project's history. Returns whether there were any. */
export const erase = Effect.fnUntraced(function*(name: string, version?: string) {
  const catalog = yield* Catalog
  const matches = ({ before }: ProjectRecord.Undo): boolean =>
    typeof before !== "string" && before.name === name && (version ?? before.version) === before.version
  const without = (entry: ProjectRecord.Undo): ProjectRecord.Undo =>
    matches(entry) ? { ...entry, before: "erased" } : entry

  const pages = (yield* catalog.values(pageKind)).filter(([, { entries }]) => entries.some(matches))
  for (const [key, page] of pages) {
    yield* catalog.update(
      pageKind,
      key,
      (latest = page) => Result.succeed({ ...latest, entries: latest.entries.map(without) })
    )
  }
  return pages.length > 0
})
