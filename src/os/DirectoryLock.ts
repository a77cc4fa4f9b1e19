/** Ensures that only one process uses a data directory, and recovers the lock if its holder was killed.
 *
 * Lock files are numbered (`.lock.1`, `.lock.2`, ...) and the highest number is the current lock. Each is created with
 * a hard link, which fails if the name exists, so only one contender can claim the next number. Releasing the lock
 * marks the file as free instead of deleting it. Otherwise, a slow contender could reuse an old number.
 *
 * A holder is alive if its process is running. Processes in other containers are not visible, so such a holder counts
 * as alive if its `LockSocket` accepts connections. The lock does not protect a directory that is shared between
 * machines. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import process from "node:process"
import * as LockSocket from "./LockSocket.ts"
import * as ProcessIdentity from "./process/ProcessIdentity.ts"
import * as SystemError from "./SystemError.ts"

/** Another process holds the data directory, or the lock file cannot be written. Nothing changed. Retry once the
 * holder has exited. */
export class FolderLocked extends Schema.TaggedError<FolderLocked>()("FolderLocked", {
  folder: Schema.String,
  /** The holder's PID. Undefined if the holder is in another container or the lock file could not be written. */
  pid: Schema.UndefinedOr(Schema.Finite),
  detail: Schema.String,
  /** The holder's HTTP address, if it has one. */
  http: Schema.optionalKey(Schema.String)
}) {
  override get message(): string {
    const { detail, folder, http, pid } = this
    if (pid === undefined) return `cannot lock the data directory ${folder}: ${detail}`
    return http === undefined
      ? `the data directory ${folder} is in use by process ${pid}; stop that process or use another directory`
      : `the data directory ${folder} is in use by the node at http://${http}, process ${pid}; inspect that node with ` +
        `\`shoal status --server http://${http}\`, stop it with \`shoal leave --server http://${http}\`, or use another directory`
  }
}

const addressFile = (folder: string): string => Path.join(folder, ".http")

/** Records the holder's HTTP address, so that `FolderLocked` errors can include it. */
export const recordAddress = (folder: string, http: string): Effect.Effect<void> =>
  Effect.ignore(Effect.tryPromise(() => Fs.writeFile(addressFile(folder), http, { mode: 0o600 })))

const Holder = Schema.Struct({
  pid: Schema.Finite,
  /** `started` and `boot` are defined by `ProcessIdentity`. */
  started: Schema.String,
  boot: Schema.String,
  free: Schema.Boolean,
  /** The file name of the holder's `LockSocket`. */
  socket: Schema.optionalKey(Schema.String)
})
type Holder = typeof Holder.Type
const decode = Schema.decodeUnknownExit(Schema.fromJsonString(Holder))
const encode = Schema.encodeUnknownExit(Schema.fromJsonString(Holder))

const name = /^\.lock\.([1-9][0-9]{0,14})$/
const attempts = 100

const readText = (file: string): Promise<string> => Fs.readFile(file, "utf8").catch(() => "")

/** The running process that holds the lock. */
interface LiveHolder {
  /** Undefined if the process is in another container. */
  readonly pid: number | undefined
}

const findLiveHolder = async (folder: string, holder: Holder): Promise<LiveHolder | undefined> => {
  if (holder.free) return undefined
  if (await ProcessIdentity.isRunning(holder)) return { pid: holder.pid }
  return holder.socket !== undefined && await LockSocket.isListening(folder, holder.socket)
    ? { pid: undefined }
    : undefined
}

const listLockNumbers = async (folder: string): Promise<Array<number>> =>
  (await Fs.readdir(folder)).flatMap((file) => {
    const match = name.exec(file)
    return match === null ? [] : [Number(match[1])]
  }).sort((a, b) => a - b)

const textOf = (holder: Holder): string => {
  const exit = encode(holder)
  return Exit.isSuccess(exit) ? exit.value : ""
}

let written = 0

const writeTemporary = async (folder: string, holder: Holder): Promise<string> => {
  const file = Path.join(folder, `.lock-${process.pid}-${written++}.tmp`)
  await Fs.rm(file, { force: true })
  await Fs.writeFile(file, textOf(holder), { flag: "wx", mode: 0o600, flush: true }).catch(async (cause: unknown) => {
    await Fs.rm(file, { force: true })
    throw cause
  })
  return file
}

/** Tries to create the next lock file and returns its number. Returns the current holder instead if that process is
 * still alive, or undefined if another process won the race. */
const tryTake = async (folder: string, aside: string): Promise<number | LiveHolder | undefined> => {
  const lock = (number: number): string => Path.join(folder, `.lock.${number}`)
  const highest = (await listLockNumbers(folder)).at(-1) ?? 0
  const last = highest > 0 ? Exit.getSuccess(decode(await readText(lock(highest)))) : Option.none()
  const former = Option.getOrUndefined(last)
  const liveHolder = former === undefined ? undefined : await findLiveHolder(folder, former)
  if (liveHolder !== undefined) return liveHolder
  const mine = highest + 1
  try {
    await Fs.link(aside, lock(mine))
  } catch (cause) {
    if (SystemError.codeOf(cause) === "EEXIST") return undefined
    throw cause
  }
  const now = await listLockNumbers(folder)
  if (now.at(-1) !== mine) {
    await Fs.rm(lock(mine), { force: true })
    return undefined
  }
  for (const number of now) if (number < mine) await Fs.rm(lock(number), { force: true })
  if (former?.socket !== undefined) await LockSocket.remove(folder, former.socket)
  return mine
}

interface Lock {
  readonly number: number
  readonly socket: LockSocket.LockSocket | undefined
}

const take = async (folder: string): Promise<Lock | LiveHolder | undefined> => {
  const socket = await LockSocket.open(folder)
  const self: Holder = { ...await ProcessIdentity.own(), free: false }
  let held: Lock | undefined
  try {
    const aside = await writeTemporary(folder, socket === undefined ? self : { ...self, socket: socket.name })
    try {
      for (let i = 0; i < attempts; i++) {
        const taken = await tryTake(folder, aside)
        if (typeof taken === "number") return held = { number: taken, socket }
        if (taken !== undefined) return taken
      }
      return undefined
    } finally {
      await Fs.rm(aside, { force: true })
    }
  } finally {
    if (held === undefined) await socket?.close()
  }
}

const release = async (folder: string, { number, socket }: Lock): Promise<void> => {
  try {
    const aside = await writeTemporary(folder, { pid: process.pid, started: "", boot: "", free: true })
    await Fs.rename(aside, Path.join(folder, `.lock.${number}`))
  } finally {
    await socket?.close()
  }
}

const lockOrFail = Effect.fnUntraced(function*(folder: string): Effect.fn.Return<Lock, FolderLocked> {
  const refuse = (detail: string, pid?: number, http = "") =>
    new FolderLocked({ folder, pid, detail, ...(http === "" ? {} : { http }) })
  const taken = yield* Effect.tryPromise({
    try: () => take(folder),
    catch: (cause) => refuse(SystemError.explainFile(cause, folder))
  })
  if (taken === undefined) return yield* refuse("too many processes are trying to lock it at the same time")
  if ("number" in taken) {
    yield* Effect.promise(() => Fs.rm(addressFile(folder), { force: true }).catch(() => {})) // left by the previous holder
    return taken
  }
  return yield* taken.pid === undefined
    ? refuse("a node in another container is using it; stop that node or use another directory")
    : refuse("in use", taken.pid, yield* Effect.promise(() => readText(addressFile(folder))))
})

/** Locks the directory until the scope closes. If releasing fails, the next process recovers the lock as it would
 * after a crash. */
export const acquire = (folder: string): Effect.Effect<void, FolderLocked, Scope.Scope> =>
  Effect.asVoid(Effect.acquireRelease(lockOrFail(folder), (held) =>
    Effect.promise(() => release(folder, held)).pipe(
      Effect.ignoreCause({ log: "Debug", message: "could not release the data directory lock" })
    )))
