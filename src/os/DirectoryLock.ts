/** One process per data folder.
 *
 * Job: a lock that a living process holds, that names its holder, and that is taken over when the holder was killed.
 * The lock files are `.lock.1`, `.lock.2`, ...: the highest counts. A file appears whole (written aside, then linked, which
 * fails if the name is taken), so of two processes that find the same dead holder only one gets the next number. Numbers
 * are never used again while a higher one exists, and a leaving holder marks its file as free instead of removing it;
 * so a slow process cannot come back to a number that was given away.
 * Boundary: a holder is alive if its pid runs with the start time it wrote (Linux; elsewhere the pid alone), since the
 * same boot of the machine, or if its socket answers, from whichever container. Processes of other machines that share the
 * folder are not seen. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import process from "node:process"
import * as LockSocket from "./LockSocket.ts"
import * as ProcessIdentity from "./ProcessIdentity.ts"
import * as SystemError from "./SystemError.ts"

/** Another process uses the data folder, or its lock cannot be written. Fault: the start of a second process, or the disk. State:
 * unchanged. Retry: after the holder has ended. */
export class FolderLocked extends Schema.TaggedError<FolderLocked>()("FolderLocked", {
  folder: Schema.String,
  /** the holder's pid; undefined when it is that of another container, or when the lock could not be written at all */
  pid: Schema.UndefinedOr(Schema.Finite),
  detail: Schema.String,
  /** where the holder takes requests, if it does */
  http: Schema.optionalKey(Schema.String)
}) {
  override get message(): string {
    const { detail, folder, http, pid } = this
    if (pid === undefined) return `cannot lock the data directory ${folder}: ${detail}`
    return http === undefined
      ? `the data directory ${folder} is in use by process ${pid}; stop that process or use another directory`
      : `the data directory ${folder} is in use by the node at http://${http}, process ${pid}; inspect it with ` +
        `\`shoal status --server http://${http}\`, stop it with \`shoal leave --server http://${http}\`, or use another directory`
  }
}

const addressOf = (folder: string): string => Path.join(folder, ".http")

/** Lets whoever finds the folder locked know how to reach its holder. */
export const tellAddress = (folder: string, http: string): Effect.Effect<void> =>
  Effect.ignore(Effect.tryPromise(() => Fs.writeFile(addressOf(folder), http, { mode: 0o600 })))

const Holder = Schema.Struct({
  pid: Schema.Finite,
  /** start of the process in clock ticks since boot; "" where it is not known */
  started: Schema.String,
  /** boot of the machine; "" where it is not known */
  boot: Schema.String,
  free: Schema.Boolean,
  /** the file of its socket */
  socket: Schema.optionalKey(Schema.String)
})
type Holder = typeof Holder.Type
const decode = Schema.decodeUnknownExit(Schema.fromJsonString(Holder))
const encode = Schema.encodeUnknownExit(Schema.fromJsonString(Holder))

const name = /^\.lock\.([1-9][0-9]{0,14})$/
const attempts = 100

const readText = (file: string): Promise<string> => Fs.readFile(file, "utf8").catch(() => "")

/** A living process has the folder. */
interface Taken {
  /** Undefined: it is in another container. */
  readonly pid: number | undefined
}

const livingOf = async (folder: string, holder: Holder): Promise<Taken | undefined> => {
  if (holder.free) return undefined
  if (await ProcessIdentity.isRunning(holder)) return { pid: holder.pid }
  return holder.socket !== undefined && await LockSocket.answers(folder, holder.socket)
    ? { pid: undefined }
    : undefined
}

const numbersIn = async (folder: string): Promise<Array<number>> =>
  (await Fs.readdir(folder)).flatMap((file) => {
    const match = name.exec(file)
    return match === null ? [] : [Number(match[1])]
  }).sort((a, b) => a - b)

const textOf = (holder: Holder): string => {
  const exit = encode(holder)
  return Exit.isSuccess(exit) ? exit.value : ""
}

let written = 0

const writeAside = async (folder: string, holder: Holder): Promise<string> => {
  const file = Path.join(folder, `.lock-${process.pid}-${written++}.tmp`)
  await Fs.rm(file, { force: true })
  await Fs.writeFile(file, textOf(holder), { flag: "wx", mode: 0o600, flush: true }).catch(async (cause: unknown) => {
    await Fs.rm(file, { force: true })
    throw cause
  })
  return file
}

/** Takes the next number if the holder of the highest is gone: the number, the living holder, or nothing (lost a race). */
const tryTake = async (folder: string, aside: string): Promise<number | Taken | undefined> => {
  const lock = (number: number): string => Path.join(folder, `.lock.${number}`)
  const highest = (await numbersIn(folder)).at(-1) ?? 0
  const last = highest > 0 ? Exit.getSuccess(decode(await readText(lock(highest)))) : Option.none()
  const former = Option.getOrUndefined(last)
  const living = former === undefined ? undefined : await livingOf(folder, former)
  if (living !== undefined) return living
  const mine = highest + 1
  try {
    await Fs.link(aside, lock(mine))
  } catch (cause) {
    if (SystemError.codeOf(cause) === "EEXIST") return undefined
    throw cause
  }
  const now = await numbersIn(folder)
  if (now.at(-1) !== mine) {
    await Fs.rm(lock(mine), { force: true })
    return undefined
  }
  for (const number of now) if (number < mine) await Fs.rm(lock(number), { force: true })
  if (former?.socket !== undefined) await LockSocket.remove(folder, former.socket)
  return mine
}

interface Held {
  readonly number: number
  readonly socket: LockSocket.LockSocket | undefined
}

const take = async (folder: string): Promise<Held | Taken | undefined> => {
  const socket = await LockSocket.open(folder)
  const self: Holder = { ...await ProcessIdentity.own(), free: false }
  let held: Held | undefined
  try {
    const aside = await writeAside(folder, socket === undefined ? self : { ...self, socket: socket.name })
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

const free = async (folder: string, { number, socket }: Held): Promise<void> => {
  try {
    const aside = await writeAside(folder, { pid: process.pid, started: "", boot: "", free: true })
    await Fs.rename(aside, Path.join(folder, `.lock.${number}`))
  } finally {
    await socket?.close()
  }
}

const holding = Effect.fnUntraced(function*(folder: string): Effect.fn.Return<Held, FolderLocked> {
  const refuse = (detail: string, pid?: number, http = "") =>
    new FolderLocked({ folder, pid, detail, ...(http === "" ? {} : { http }) })
  const taken = yield* Effect.tryPromise({
    try: () => take(folder),
    catch: (cause) => refuse(SystemError.ofFile(cause, folder))
  })
  if (taken === undefined) return yield* refuse("too many processes are trying to lock it")
  if ("number" in taken) {
    yield* Effect.promise(() => Fs.rm(addressOf(folder), { force: true }).catch(() => {})) // of the holder before
    return taken
  }
  return yield* taken.pid === undefined
    ? refuse("a node in another container is using it; stop that node or use another directory")
    : refuse("in use", taken.pid, yield* Effect.promise(() => readText(addressOf(folder))))
})

/** Holds the folder until the scope closes. A lock that is left because its release failed is taken over later like
 * that of a killed process. */
export const acquire = (folder: string): Effect.Effect<void, FolderLocked, Scope.Scope> =>
  Effect.asVoid(Effect.acquireRelease(holding(folder), (held) =>
    Effect.promise(() => free(folder, held)).pipe(
      Effect.ignoreCause({ log: "Debug", message: "could not release the data directory lock" })
    )))
