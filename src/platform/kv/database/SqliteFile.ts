/** A copy's file in a data directory. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import type { DatabaseSync } from "node:sqlite"
import type { CopyFile } from "./CommandRunner.ts"

/** Keeps enough space for deletions and changes of term. */
const reservedBytes = 32 * 1024 * 1024
/** A disk that keeps damaging files must not fill up with them. */
const maxDamaged = 3

const pragmas = `PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
  PRAGMA journal_size_limit = 8388608; PRAGMA cache_size = -4096; PRAGMA cell_size_check = ON`

const lenient = { readOnly: true, defensive: false }
const { O_CREAT, O_WRONLY } = Fs.constants

const pathIn = (dataDir: string): string => Path.resolve(dataDir, "kv", "store.db")

const sync = (directory: string): void => {
  const descriptor = Fs.openSync(directory, "r")
  try {
    Fs.fsyncSync(descriptor)
  } finally {
    Fs.closeSync(descriptor)
  }
}

const move = (from: string, to: string): void => {
  for (const suffix of ["", "-wal"]) if (Fs.existsSync(from + suffix)) Fs.renameSync(from + suffix, to + suffix)
  sync(Path.dirname(to))
}

/** Reveals whether a database or its write-ahead log was replaced, and whether it was written to. */
interface Observation {
  readonly inodes: ReadonlyArray<number | undefined>
  readonly times: ReadonlyArray<number | undefined>
}

const observe = (path: string): Observation => {
  const file = Fs.statSync(path, { throwIfNoEntry: false })
  const log = Fs.statSync(`${path}-wal`, { throwIfNoEntry: false })
  return { inodes: [file?.ino, log?.ino], times: [file?.mtimeMs, log?.mtimeMs] }
}

const isSame = (a: Observation, b: Observation): boolean =>
  a.inodes.every((inode, at) => inode === b.inodes[at] && a.times[at] === b.times[at])

export const make = (dataDir: string): CopyFile => {
  const path = pathIn(dataDir)
  const directory = Path.dirname(path)
  const markPath = Path.resolve(dataDir, "kv-position")
  let markFile: number | undefined
  let database: DatabaseSync | undefined
  let observed: Observation | undefined
  const remove = (): void => ["", "-wal"].forEach((suffix) => Fs.rmSync(path + suffix, { force: true }))
  const makeDirectory = (): void => {
    Fs.mkdirSync(directory, { recursive: true, mode: 0o700 })
    sync(dataDir)
  }
  const damaged = (): ReadonlyArray<string> =>
    (Fs.existsSync(directory) ? Fs.readdirSync(directory) : []).filter((name) => /\.damaged-\d+$/.test(name))
      .map((name) => Path.join(directory, name)).sort()
  return {
    path,
    damaged,
    remove,
    readMark: () => Fs.existsSync(markPath) ? Fs.readFileSync(markPath, "utf8") : "",
    writeMark: (mark) => void Fs.writeSync(markFile ??= Fs.openSync(markPath, O_WRONLY | O_CREAT, 0o600), mark, 0),
    openDamaged: (other) => new (process.getBuiltinModule("node:sqlite").DatabaseSync)(other, lenient),
    exists: () => Fs.existsSync(path),
    open: () => {
      const isNew = !Fs.existsSync(path)
      if (isNew) {
        makeDirectory()
        Fs.writeFileSync(path, "", { mode: 0o600 })
        sync(directory)
      }
      database = new (process.getBuiltinModule("node:sqlite").DatabaseSync)(path)
      database.exec(isNew ? `PRAGMA auto_vacuum = INCREMENTAL; ${pragmas}` : pragmas)
      return database
    },
    close: () => {
      database?.close()
      if (markFile !== undefined) Fs.closeSync(markFile)
      database = markFile = observed = undefined
    },
    guard: (run, onChange, isReadOnly) => {
      if (observed !== undefined && !isSame(observed, observe(path))) onChange()
      try {
        return run()
      } finally {
        if (!isReadOnly || observed === undefined) {
          observed = database && { ...observe(path), ...observed && { inodes: observed.inodes } }
        }
      }
    },
    setAside: () => {
      if (damaged().length >= maxDamaged) {
        throw new Error(`it is damaged again; check the disk, and delete ${path}.damaged-*`)
      }
      move(path, `${path}.damaged-${Date.now()}`)
    },
    take: (other) => {
      makeDirectory()
      remove()
      move(other, path)
    },
    room: () => {
      const { bavail, bsize } = Fs.statfsSync(database !== undefined || Fs.existsSync(directory) ? directory : dataDir)
      return bavail * bsize - reservedBytes
    }
  }
}
