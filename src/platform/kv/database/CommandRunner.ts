/** Runs commands on a node's copy. It opens the file on demand, and sets a damaged one aside whole: a copy that kept its
 * history without all its rows would delete those rows everywhere.
 *
 * Invariants: K3 (an incomplete or damaged copy has no history, and so deletes nothing). */
import type { DatabaseSync } from "node:sqlite"
import * as SqliteError from "../../../os/SqliteError.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as CopyState from "../CopyState.ts"
import type { Payload } from "../KvRpc.ts"
import * as Layout from "../Layout.ts"
import { Copy, defaultLimits, type Limits } from "./Copy.ts"
import { hasSchema } from "./Format.ts"
import { Closed, Mismatch, Stale } from "./Refusals.ts"
import * as Rows from "./Rows.ts"
import { Table } from "./Table.ts"

/** The file of a copy. Simulations keep it in memory. */
export interface CopyFile {
  readonly path: string
  readonly exists: () => boolean
  readonly open: () => DatabaseSync
  readonly close: () => void
  /** Runs a command. Calls `onChange` first if another program has changed the file since the last one. */
  readonly guard: <A>(run: () => A, onChange: () => void, isReadOnly: boolean) => A
  readonly setAside: () => void
  /** The files that were set aside, and that the operator has not deleted, oldest first. */
  readonly damaged: () => ReadonlyArray<string>
  /** Opens one of those files. */
  readonly openDamaged: (path: string) => DatabaseSync
  /** Keeps a copy's latest position outside its file, to reveal a rollback or a truncated write-ahead log. The mark is
   * not synced, so it may lag. */
  readonly readMark: () => string
  readonly writeMark: (mark: string) => void
  readonly remove: () => void
  /** Replaces this file with another. Both must be closed. */
  readonly take: (path: string) => void
  /** How many more bytes may be stored. */
  readonly room: () => number
}

export interface Inspection {
  readonly state: CopyState.CopyState | undefined
  readonly bytes: number
  readonly fileBytes: number
  readonly conflicts: number
  /** False if its disk had no room for the log or the index of live rows. */
  readonly isIndexed?: boolean | undefined
  /** From 0 to 1, until the whole file has been verified. */
  readonly verification?: number | undefined
  readonly damaged: ReadonlyArray<string>
}

export interface Commands extends Pick<Copy, keyof Copy> {
  readonly inspect: () => Inspection
  /** The next command opens the file again, and so checks it. */
  readonly close: () => void
  readonly discard: (payload: Payload<"KvDiscard">) => void
  /** Does nothing if the node has a copy. */
  readonly salvage: (payload: Payload<"KvSalvage">) => { readonly rows: number } | undefined
  /** Keeps the newer of this copy and the one in an unused data directory. Returns the ID of the one that it deleted. */
  readonly adopt: (dataDir: string) => string | undefined
}

export type Command = readonly [name: keyof Commands, input: unknown]

export type Reply =
  & { readonly room: number | undefined }
  & ({ readonly value: unknown } | {
    /** `failed` means that the copy is unusable for a reason other than its disk. */
    readonly reason: "stale" | "disk" | "failed" | "mismatch" | "closed"
    readonly message: string
  })

const readOnly: ReadonlySet<keyof Commands> = new Set(["read", "readConsistently", "readLeased", "confirm", "draft"])
/** The commands that move the copy's mark. */
const advancing: ReadonlySet<keyof Commands> = new Set(["apply", "applyDraft", "install"])

const isSchemaDamaged = (file: CopyFile): boolean => {
  try {
    return !hasSchema(file.open())
  } catch (cause) {
    return SqliteError.is(cause, "error", "corrupt", "notADatabase", "shortRead")
  } finally {
    file.close()
  }
}

/** A wrong statement and a damaged schema cause the same general error, so the schema decides. Otherwise, one bug would
 * set every node's copy aside. Node.js reports a stored integer that no write could have produced as out of range. */
const isDamage = (cause: unknown, file: CopyFile): boolean =>
  cause instanceof Rows.Damage || SystemError.codeOf(cause) === "ERR_OUT_OF_RANGE" ||
  SqliteError.is(cause, "corrupt", "notADatabase", "shortRead") ||
  (SqliteError.is(cause, "error") && isSchemaDamaged(file))

const replaces = (a: CopyState.CopyState | undefined, b: CopyState.CopyState | undefined): boolean =>
  a?.history !== undefined &&
  (b === undefined || CopyState.supersedes(CopyState.historyOf(a, b.history === undefined), b))

/** A copy's marks sort in the order of its positions. */
const markOf = ({ copy, layout, sequence }: CopyState.CopyState): string =>
  [copy, layout?.term ?? 0, sequence].map((part) => String(part).padStart(20)).join("")

const thorough = (limits: Limits): Limits => ({ ...limits, upfrontBytes: Infinity })

const load = (file: CopyFile, limits: Limits): Copy => {
  const copy = new Copy(new Table(file.open()), limits, file.room())
  const found = markOf(copy.state())
  const expected = file.readMark()
  if (expected.startsWith(found.slice(0, 20)) && found < expected) copy.demote()
  return copy
}

export const make = (
  file: CopyFile,
  fileIn: (dataDir: string) => CopyFile,
  limits: Limits = defaultLimits
): (command: Command) => Reply => {
  let copy: Copy | undefined
  // A file is only reopened after a sign of damage, often another copy's. Counting its rows explains most such signs. If
  // there are more than copies, they would keep starting the background verification over, so the whole file is verified
  // first.
  let signs = 0
  const open = (): Copy => {
    if (copy !== undefined) return copy
    const loaded = load(file, signs > Layout.copies ? thorough(limits) : limits)
    if (signs > 0) loaded.countOnce()
    return copy = loaded
  }
  const find = (): Copy | undefined => copy ?? (file.exists() ? open() : undefined)
  const close = (): void => {
    if (copy !== undefined) signs = copy.verification() === undefined ? 1 : signs + 1
    copy = undefined
    file.close()
  }

  const own: Omit<Commands, keyof Copy> = {
    inspect: () => ({
      state: find()?.state().copy === "" ? undefined : copy?.state(),
      bytes: copy?.totals().bytes ?? 0,
      fileBytes: copy?.fileBytes() ?? 0,
      conflicts: copy?.conflicts() ?? 0,
      isIndexed: copy?.isIndexed(),
      verification: copy?.verification(),
      damaged: file.damaged()
    }),
    close,
    discard: (expected) => {
      const state = find()?.state()
      if (state?.copy !== expected.copy || state.promised !== expected.over) throw new Stale()
      close()
      file.remove()
    },
    salvage: (payload) => {
      const { damaged, state } = own.inspect()
      const path = damaged.at(-1)
      if (state !== undefined || path === undefined) return undefined
      const from = file.openDamaged(path)
      try {
        open().rescue({ ...payload, from })
        return { rows: open().totals().rows }
      } finally {
        from.close()
      }
    },
    adopt: (dataDir) => {
      const other = fileIn(dataDir)
      const reply = make(other, fileIn, thorough(limits))(["inspect", undefined])
      other.close()
      if ("message" in reply) throw new Stale(reply.message)
      const theirs = (reply.value as Inspection).state
      const ours = own.inspect().state
      if (replaces(ours, theirs)) {
        if (open().verification() !== undefined) open().scrub(Infinity)
        other.remove()
        return theirs?.copy
      }
      if (!replaces(theirs, ours)) return undefined
      close()
      file.take(other.path)
      return ours?.copy
    }
  }

  const run = ([name, input]: Command): unknown => {
    const creates = name === "prepare" && (input as Payload<"KvPrepare">).over === 0
    const target = name in own ? own : creates ? open() : find()
    if (target === undefined) throw new Stale()
    try {
      return Reflect.apply(Reflect.get(target, name), target, [input])
    } catch (cause) {
      // After any other failure, a transaction may or may not have reached the disk.
      if (!(cause instanceof Stale) && !SqliteError.is(cause, "full")) close()
      throw cause
    }
  }

  const runChecked = (command: Command): unknown => {
    try {
      return run(command)
    } catch (cause) {
      if (copy === undefined) close()
      if (!isDamage(cause, file)) throw cause
      file.setAside()
      if (command[0] === "inspect") return own.inspect()
      throw new Stale(`${file.path} is damaged: ${SystemError.messageOf(cause)}`)
    }
  }

  return (command) => {
    try {
      const isReadOnly = readOnly.has(command[0])
      const value = file.guard(() => runChecked(command), close, isReadOnly)
      if (copy && advancing.has(command[0])) file.writeMark(markOf(copy.state()))
      return { value, room: isReadOnly ? undefined : file.room() }
    } catch (cause) {
      if (cause instanceof Mismatch) return { reason: "mismatch", message: "its copies disagree", room: undefined }
      if (cause instanceof Closed) return { reason: "closed", message: "its engine is changing", room: undefined }
      if (cause instanceof Stale) return { reason: "stale", message: cause.message, room: undefined }
      const reason = SqliteError.isDiskFault(cause) ? "disk" : "failed"
      return { reason, message: `cannot use ${file.path}: ${SqliteError.explain(cause)}`, room: undefined }
    }
  }
}
