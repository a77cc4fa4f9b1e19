/** Keeps volumes in the `volumes` directory of the machine's data directory, which upgrades do not move. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { randomBytes } from "node:crypto"
import { existsSync } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as Launch from "../../contract/Launch.ts"
import type { Isolation } from "../../contract/protocol/Isolation.ts"
import * as Volume from "../../contract/protocol/Volume.ts"
import type { Store } from "../../library/cluster/Store.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as Directory from "../../os/Directory.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as BufferGarbage from "../../os/v8/BufferGarbage.ts"
import * as DataSlots from "../../platform/upgrade/drivers/DataSlots.ts"
import { emptiedNotice } from "../../platform/volumes/Copies.ts"
import * as VolumeNode from "../../platform/volumes/VolumeNode.ts"
import { failed, full, VolumeError } from "../../platform/volumes/VolumeRpc.ts"
import type { Disk } from "../../platform/volumes/Volumes.ts"
import * as LaunchFile from "../../runtime/executor/process/LaunchFile.ts"
import * as VolumeUsers from "../../runtime/executor/process/VolumeUsers.ts"
import * as Bubblewrap from "../../runtime/executor/sandbox/Bubblewrap.ts"
import type { Profile } from "../../runtime/executor/sandbox/Sandbox.ts"
import * as Scan from "../../runtime/executor/scan/Scan.ts"
import * as NodeStore from "../storage/NodeStore.ts"
import { VolumeReader } from "./VolumeReader.ts"
import * as VolumeWriter from "./VolumeWriter.ts"

export interface Options {
  readonly name: string
  readonly dataDir: string
  /** The directory that has both data slots of the machine, or one of the slots if `isSlot` is set. */
  readonly homeDir: string
  readonly isSlot: boolean
  readonly isolation: Isolation | undefined
}

const singleModule = "a bundle of one module has no directory for a volume; deploy it with `shoal deploy --volume PATH`"

const MiB = 1024 * 1024
const ballastBytes = 4 * MiB

/** Snapshots leave 5% of a disk free, within these bounds. */
const minReserve = 32 * MiB
const maxReserve = 512 * MiB

const measureDisk = async (root: string): Promise<{ readonly free: number; readonly reserve: number }> => {
  const { bavail, blocks, bsize } = await Fs.statfs(existsSync(root) ? root : Path.dirname(root))
  return { free: bavail * bsize, reserve: Math.max(minReserve, Math.min(maxReserve, blocks * bsize / 20)) }
}

/** Restores and temporary copies may use half of the reserve, so that snapshots cannot crowd them out. */
const workingRoom = (root: string): Promise<number> => measureDisk(root).then(({ free, reserve }) => free - reserve / 2)

/** Keeps a file whose removal makes enough room to move a volume off a full disk. */
const keepBallast = async (root: string): Promise<void> => {
  const file = Path.join(root, "ballast")
  if (existsSync(file) || await workingRoom(root) < ballastBytes) return
  await Fs.writeFile(file, randomBytes(ballastBytes), { mode: 0o600 })
}

const dropBallast = async (root: string): Promise<boolean> => {
  if ((await measureDisk(root)).free >= ballastBytes) return false
  await Fs.rm(Path.join(root, "ballast"), { force: true })
  return true
}

const listTop = async (path: string) => {
  try {
    // An app can change the mode of this directory, and would lock the node out.
    const { mode } = await Fs.stat(path)
    if ((mode & 0o700) !== 0o700) await Fs.chmod(path, mode | 0o700)
    const entries = await Fs.readdir(path, { withFileTypes: true })
    return entries.map((entry) => ({
      name: entry.name,
      isFile: entry.isFile() || entry.isSymbolicLink(),
      isEmptied: entry.isDirectory() && existsSync(Path.join(path, entry.name, emptiedNotice))
    }))
  } catch (cause) {
    if (SystemError.codeOf(cause) === "ENOENT") return []
    throw cause
  }
}

const noticeText = "This directory was deleted, so backups count as incomplete. Remove this file to accept that.\n"

/** The directory is prepared outside the copy, where no app can interfere, and appears only with its notice. */
const recreate = async (copy: string, name: string): Promise<void> => {
  const draft = await Fs.mkdtemp(`${copy}.draft-`)
  try {
    await DataDirectory.put(Path.join(draft, emptiedNotice), noticeText)
    await Fs.rename(draft, Path.join(copy, name))
    await DataDirectory.sync(copy)
  } catch (cause) {
    await Fs.rm(draft, { recursive: true, force: true })
    // Another caller was first.
    if (!existsSync(Path.join(copy, name))) throw cause
  }
}

export const makeDisk = (root: string, { isolation, name }: Pick<Options, "isolation" | "name">): Disk => {
  const location = (copy: string): string => Path.join(root, "data", copy)
  const explain = (cause: unknown): VolumeError => {
    if (Schema.is(VolumeError)(cause)) return cause
    const isFull = /^(?:ENOSPC|EDQUOT)$/.test(SystemError.codeOf(cause) ?? "")
    return (isFull ? full : failed)(`${name}: ${SystemError.explainFile(cause, root)}`)
  }
  const wait = <A>(run: () => Promise<A>) => Effect.tryPromise({ try: run, catch: explain })
  const attempt = <A>(run: () => Promise<A>) => Effect.uninterruptible(wait(run))
  let profile: Promise<Profile> | undefined
  const probe = async () => {
    if (isolation === undefined) return undefined
    profile ??= Bubblewrap.probe({ ...isolation, cgroup: false })
    profile.catch(() => profile = undefined) // A full disk fails it only for a while.
    return profile
  }
  const checkRoom = async (): Promise<void> => {
    if (await workingRoom(root) < 0) throw full(`${name} does not have enough free disk space for the volume`)
  }
  const read: Disk["read"] = Effect.fnUntraced(function*(copy, known, skipped) {
    const reader = yield* Effect.acquireRelease(
      attempt(async () => VolumeReader.start(location(copy), await probe())),
      (started) => Effect.promise(() => started.close())
    )
    if (skipped !== undefined) yield* wait(() => reader.send({ _tag: "Skip", path: skipped }))
    yield* Stream.runForEachArray(known, (some) => wait(() => reader.send({ _tag: "Known", known: some })))
    const logPause = Effect.annotateLogs(Effect.logInfo("paused an app with signals for a snapshot"), {
      volume: copy,
      remedy: "If the app hangs or exits after snapshots, run `shoal volume set NAME --max-pause 0`."
    })
    const pass = (kind: Volume.Pass) =>
      Stream.unwrap(
        Effect.map(
          wait(async () => reader.pass(kind, await workingRoom(root))),
          (next) =>
            Stream.paginate(
              undefined,
              () =>
                Effect.map(wait(next), (some) => [some ?? [], some ? Option.some(undefined) : Option.none()] as const)
            )
        )
      ).pipe(Stream.onEnd(Effect.suspend(() => reader.wasPauseNoticeable ? logPause : Effect.void)))
    return { measure: wait(() => reader.measure()), pass, outcome: Effect.sync(() => reader.outcome) }
  })
  return {
    location,
    list: (copy) => attempt(() => listTop(location(copy))),
    recreate: (copy, name) => attempt(() => recreate(location(copy), name)),
    read,
    // If the disk cannot be measured, a write reports what is wrong with it.
    room: Effect.orElseSucceed(wait(() => measureDisk(root).then((_) => _.free - _.reserve)), () => Infinity),
    dropBallast: Effect.orElseSucceed(attempt(() => dropBallast(root)), () => false),
    readProject: Effect.fnUntraced(function*(entry, paths) {
      if (!Launch.isLaunchFile(entry)) return yield* new VolumeError({ reason: "bad-request", message: singleModule })
      const { cwd = "" } = yield* attempt(async () => LaunchFile.read(Path.dirname(entry)))
      // A database's latest transactions may be in its journal.
      const places = paths.flatMap((path) =>
        ["", ...Volume.isFile(path) ? Volume.sidecars : []].map((suffix) => Volume.placeOf(path) + suffix)
      )
      return Stream.map(
        Stream.fromAsyncIterable(Scan.walk(Path.join(entry, "..", cwd), places), explain),
        Volume.writable
      )
    }),
    write: (copy, directories, changes, options) =>
      attempt(() =>
        VolumeWriter.write(
          location(copy),
          { directories, changes: Stream.toAsyncIterable(changes) },
          { ...options, checkRoom }
        )
      ),
    remove: (copy) =>
      attempt(async () => {
        const path = location(copy)
        for (const each of [VolumeWriter.draftOf(path), VolumeUsers.directoryOf(path), `${path}.scratch`, path]) {
          await Directory.remove(each)
        }
      }),
    reserve: attempt(() => keepBallast(root))
  }
}

/** Every blob of a snapshot passes through the store, whether it is taken, sent, received or restored. */
const collectingBuffers = (store: Store["Service"]): Store["Service"] => ({
  ...store,
  read: (path) =>
    Effect.tap(store.read(path), (bytes) => Effect.sync(() => BufferGarbage.add(Option.getOrNull(bytes)?.length ?? 0))),
  replace: (path, bytes) =>
    Effect.tap(store.replace(path, bytes), () => Effect.sync(() => BufferGarbage.add(bytes.length)))
})

export const make = Effect.fnUntraced(function*({ homeDir, isSlot, ...options }: Options) {
  const root = Path.join(
    yield* Effect.promise(() => Fs.realpath(isSlot ? DataSlots.rootOf(homeDir) : homeDir)),
    "volumes"
  )
  // If the disk is full, the first operation that needs the directory reports it.
  yield* Effect.ignore(Effect.tryPromise(() => DataDirectory.make(root)))
  return yield* VolumeNode.make(collectingBuffers(NodeStore.make(root)), makeDisk(root, options))
})
