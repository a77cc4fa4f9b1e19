/** Detects changes to source files, whether an editor overwrites a file, renames a temporary file over it or writes
 * it in several steps.
 *
 * Changes are found by polling and reported once the files stop changing. File system events are unreliable for
 * network mounts, replaced directories and symlinks, so they are only used to trigger an early poll. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as fs from "node:fs"
import { dirname } from "node:path"

export interface SourceWatch {
  /** Watches these files and their directories from now on. Returns true if the set of files changed. */
  readonly follow: (files: ReadonlyArray<string>) => Effect.Effect<boolean>
  /** Waits for the next change to the watched files. */
  readonly changed: Effect.Effect<void>
}

/** Bounds on the poll interval in milliseconds. The longer a scan takes, the longer the interval. */
const minPollMs = 250
const maxPollMs = 2000
const pauseFactor = 20

/** The delay between two scans. The files are considered stable if both scans give the same result. */
const settleMs = 20
/** How long to wait when a file has disappeared or become empty, which usually means that it is still being written. */
const missingGraceMs = 300
/** Stop waiting after this long, even if the files keep changing. */
const maxSettleMs = 2000

/** Maximum number of directory watchers. Other directories, and node_modules, rely on polling. */
const maxWatchers = 256

interface Snapshot {
  /** Each file's inode, size and timestamps, in path order. */
  readonly marks: ReadonlyArray<string>
  /** Files that are missing or empty. */
  readonly absent: ReadonlySet<string>
}

interface Status {
  readonly mark: string
  readonly isAbsent: boolean
  readonly checkedAt: number
}

/** The latest status of each file in `node_modules`. The functions of a project mostly watch the same packages, so their
 * watchers share it. */
export type PackageFiles = Map<string, Status>

/** Blocks, because an asynchronous call costs ten times as much CPU time. */
const statFile = (file: string, checkedAt: number): Status => {
  const stats = Result.getOrUndefined(Result.try(() => fs.statSync(file, { throwIfNoEntry: false })))
  if (stats === undefined) return { mark: "", isAbsent: true, checkedAt }

  const { ctimeMs, ino, mtimeMs, size } = stats
  return { mark: `${ino} ${size} ${mtimeMs} ${ctimeMs}`, isAbsent: size === 0, checkedAt }
}

/** Accepts a package file's status if it is less than `maxAgeMs` old. */
const scan = (paths: ReadonlyArray<string>, packages: PackageFiles, maxAgeMs = 0): Effect.Effect<Snapshot> =>
  Effect.map(Clock.currentTimeMillis, (now) => {
    const found = paths.map((path) => {
      const known = packages.get(path)
      if (known !== undefined && Math.abs(now - known.checkedAt) < maxAgeMs) return known

      const status = statFile(path, now)
      if (isPackage(path)) packages.set(path, status)
      return status
    })
    return {
      marks: found.map(({ mark }) => mark),
      absent: new Set(paths.filter((_, at) => found[at]?.isAbsent === true))
    }
  })

const isSame = (a: Snapshot, b: Snapshot): boolean => a.marks.every((mark, at) => mark === b.marks[at])

/** Whether any file has disappeared or been emptied since the earlier scan. */
const isPartial = (before: Snapshot, now: Snapshot): boolean => [...now.absent].some((file) => !before.absent.has(file))

const isPackage = (path: string): boolean => /(?:^|[/\\])node_modules(?:[/\\]|$)/.test(path)

/** Creates a watcher that stops when the scope closes. */
export const make = Effect.fnUntraced(
  function*(packages: PackageFiles): Effect.fn.Return<SourceWatch, never, Scope.Scope> {
    const reports = yield* Queue.sliding<void>(1)
    const watchers: Array<fs.FSWatcher> = []
    const close = () => {
      for (const watcher of watchers.splice(0)) watcher.close()
    }
    yield* Effect.addFinalizer(() => Effect.sync(close))
    let files: ReadonlyArray<string> = []
    let paths: ReadonlyArray<string> = []
    let seen: Snapshot = { marks: [], absent: new Set() }

    const listen = (folders: ReadonlyArray<string>) => {
      close()
      for (const folder of folders.slice(0, maxWatchers)) {
        try {
          const watcher = fs.watch(folder, { persistent: false }, () => void Queue.offerUnsafe(reports, undefined))
          watchers.push(watcher.on("error", () => watcher.close()))
        } catch {
          // The watch limit was reached or the directory is gone. Fall back to polling.
        }
      }
    }

    const follow: SourceWatch["follow"] = Effect.fnUntraced(function*(wanted) {
      const next = [...new Set(wanted)].sort()
      const isOther = next.join("\0") !== files.join("\0")
      const folders = [...new Set(next.map(dirname))].filter((folder) => !isPackage(folder))
      // Always recreate the watchers, since replacing a directory invalidates its watcher.
      listen(folders)
      files = next
      paths = [...next, ...folders]
      if (isOther) seen = yield* scan(paths, packages)
      return isOther
    })

    const settle = Effect.fnUntraced(function*(first: Snapshot) {
      const began = yield* Clock.currentTimeMillis
      let last = first
      while (true) {
        yield* Effect.sleep(settleMs)
        const next = yield* scan(paths, packages)
        const waited = (yield* Clock.currentTimeMillis) - began
        const isAtRest = isSame(last, next) && (waited >= missingGraceMs || !isPartial(seen, next))
        if (isAtRest || waited >= maxSettleMs) return next
        last = next
      }
    })

    const changed = Effect.gen(function*() {
      while (true) {
        const began = yield* Clock.currentTimeMillis
        const now = yield* scan(paths, packages, minPollMs)
        if (!isSame(seen, now)) {
          seen = yield* settle(now)
          return
        }
        const took = (yield* Clock.currentTimeMillis) - began
        const pause = Math.min(maxPollMs, Math.max(minPollMs, took * pauseFactor))
        yield* Effect.timeoutOption(Queue.take(reports), pause)
      }
    })
    return { follow, changed }
  }
)
