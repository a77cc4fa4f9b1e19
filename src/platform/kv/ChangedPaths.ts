/** Finds the paths in which another copy may differ from the primary's, from their change logs. */
import * as Effect from "effect/Effect"
import type { KvError, LogPage, LogSpan } from "./KvSchemas.ts"
import type { Primary } from "./Primary.ts"

/** Bounds the primary's memory. Beyond this, comparing every key is not much slower. */
const maxPaths = 200_000

/** How many paths to look up at once. */
export const step = 500

const collect = Effect.fnUntraced(function*(
  paths: Set<string>,
  span: LogSpan,
  read: (span: LogSpan) => Effect.Effect<LogPage, KvError>
) {
  for (let { from } = span; from < span.to && paths.size <= maxPaths;) {
    const page = yield* read({ from, to: span.to })
    for (const path of page.paths) paths.add(path)
    from = page.next
  }
})

/** Returns undefined if the logs cannot tell. The result may lack paths, so the caller must check it against the totals. */
export const find = Effect.fnUntraced(function*(
  { parts: { local, store } }: Primary,
  node: string
): Effect.fn.Return<ReadonlyArray<string> | undefined, KvError> {
  const fork = yield* local.disk.findFork(yield* store.call(node, (peer) => peer.KvLandmarks({})))
  if (fork === undefined) return undefined

  const paths = new Set<string>()
  yield* collect(paths, fork.ours, (span) => local.disk.readLog(span))
  yield* collect(paths, fork.theirs, (span) => store.call(node, (peer) => peer.KvReadLog(span), { isBulk: true }))
  return paths.size > maxPaths ? undefined : [...paths]
})

/** Whether two copies that stand still are equal outside `paths`. The totals were recorded with each write, so this also
 * fails if either file has since lost one of those rows, which a merge would take for a deletion. */
export const isExhaustive = Effect.fnUntraced(function*(
  { parts: { local, store } }: Primary,
  node: string,
  paths: ReadonlyArray<string>
): Effect.fn.Return<boolean, KvError> {
  let ours: number | undefined
  let theirs: number | undefined
  let done = 0
  do {
    const some = paths.slice(done, done += step)
    ours = yield* local.disk.checksumWithout({ paths: some, from: ours })
    theirs = yield* store.call(node, (peer) => peer.KvChecksumWithout({ paths: some, from: theirs }), { isBulk: true })
  } while (done < paths.length)
  return ours === theirs
})
