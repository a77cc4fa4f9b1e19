/** Notices when the files of a function change, however an editor saves them: by writing, by renaming, in several steps.
 *
 * Job: what counts is how the files look, not what the system reports of them. Reports only make it look sooner: they are
 * missing on network folders, for replaced folders and behind links. A change is passed on when the files have come to rest.
 * Boundary: reports that something changed; whether that makes another function is found out by bundling it again. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import * as fs from "node:fs"
import { dirname } from "node:path"

export interface SourceWatch {
  /** From now on these files count, as they look now, and the folders they lie in. True if others did before. */
  readonly follow: (files: ReadonlyArray<string>) => Effect.Effect<boolean>
  /** Completes when they look different than at its last end, or than at `follow`. */
  readonly changed: Effect.Effect<void>
}

/** Between two looks at all files without a report; more where looking takes long, as with very many. */
const leastPause = 250
const mostPause = 2000
const pauseFactor = 20

/** Two looks with the same result this far apart: the files rest. */
const rest = 20
/** A file that is gone or empty is mostly being written: it has this long to return. */
const absence = 300
/** A file that grows without end is not waited for. */
const longest = 2000

/** Folders whose reports are taken; those of packages, and what is beyond, are looked at all the same. */
const maxFolders = 256

interface Look {
  /** Size, times and place of each file, in the order of the files. */
  readonly marks: ReadonlyArray<string>
  /** Which of them are gone or empty. */
  readonly absent: ReadonlySet<string>
}

const markOf = (file: string): Promise<{ readonly mark: string; readonly isAbsent: boolean }> =>
  fs.promises.stat(file).then(
    ({ ctimeMs, ino, mtimeMs, size }) => ({ mark: `${ino} ${size} ${mtimeMs} ${ctimeMs}`, isAbsent: size === 0 }),
    () => ({ mark: "", isAbsent: true })
  )

const look = (paths: ReadonlyArray<string>): Effect.Effect<Look> =>
  Effect.map(Effect.promise(() => Promise.all(paths.map(markOf))), (found) => ({
    marks: found.map(({ mark }) => mark),
    absent: new Set(paths.filter((_, at) => found[at]?.isAbsent === true))
  }))

const isSame = (a: Look, b: Look): boolean => a.marks.every((mark, at) => mark === b.marks[at])

/** Something that was there is missing. */
const isPartial = (before: Look, now: Look): boolean => [...now.absent].some((file) => !before.absent.has(file))

const isPackage = (path: string): boolean => /(?:^|[/\\])node_modules(?:[/\\]|$)/.test(path)

/** A watch that ends with its scope. */
export const make: Effect.Effect<SourceWatch, never, Scope.Scope> = Effect.gen(function*() {
  const reports = yield* Queue.sliding<void>(1)
  const watchers: Array<fs.FSWatcher> = []
  const close = () => {
    for (const watcher of watchers.splice(0)) watcher.close()
  }
  yield* Effect.addFinalizer(() => Effect.sync(close))
  let files: ReadonlyArray<string> = []
  let paths: ReadonlyArray<string> = []
  let seen: Look = { marks: [], absent: new Set() }

  const listen = (folders: ReadonlyArray<string>) => {
    close()
    for (const folder of folders.slice(0, maxFolders)) {
      try {
        const watcher = fs.watch(folder, { persistent: false }, () => void Queue.offerUnsafe(reports, undefined))
        watchers.push(watcher.on("error", () => watcher.close()))
      } catch {
        // Too many watches in this system, or the folder is gone: looking at it must do.
      }
    }
  }

  const follow: SourceWatch["follow"] = Effect.fnUntraced(function*(wanted) {
    const next = [...new Set(wanted)].sort()
    const isOther = next.join("\0") !== files.join("\0")
    const folders = [...new Set(next.map(dirname))].filter((folder) => !isPackage(folder))
    // A folder that was replaced has lost its watch.
    listen(folders)
    files = next
    paths = [...next, ...folders]
    if (isOther) seen = yield* look(paths)
    return isOther
  })

  const settle = Effect.fnUntraced(function*(first: Look) {
    const began = yield* Clock.currentTimeMillis
    let last = first
    while (true) {
      yield* Effect.sleep(rest)
      const next = yield* look(paths)
      const waited = (yield* Clock.currentTimeMillis) - began
      const isAtRest = isSame(last, next) && (waited >= absence || !isPartial(seen, next))
      if (isAtRest || waited >= longest) return next
      last = next
    }
  })

  const changed = Effect.gen(function*() {
    while (true) {
      const began = yield* Clock.currentTimeMillis
      const now = yield* look(paths)
      if (!isSame(seen, now)) {
        seen = yield* settle(now)
        return
      }
      const took = (yield* Clock.currentTimeMillis) - began
      const pause = Math.min(mostPause, Math.max(leastPause, took * pauseFactor))
      yield* Effect.timeoutOption(Queue.take(reports), pause)
    }
  })
  return { follow, changed }
})
