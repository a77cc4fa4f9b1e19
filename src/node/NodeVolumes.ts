/** Keeps volumes in the `volumes` directory of the machine's data directory, which upgrades do not move. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import process from "node:process"
import { text } from "node:stream/consumers"
import { fileURLToPath } from "node:url"
import * as DataDirectory from "../library/os/DataDirectory.ts"
import * as Directory from "../library/os/Directory.ts"
import * as SystemError from "../library/os/SystemError.ts"
import * as Launch from "../platform/functions/Launch.ts"
import type { Isolation } from "../platform/functions/protocol/Isolation.ts"
import * as Volume from "../platform/functions/protocol/Volume.ts"
import * as DataSlots from "../platform/upgrade/drivers/DataSlots.ts"
import * as VolumeNode from "../platform/volumes/VolumeNode.ts"
import { failed, VolumeError } from "../platform/volumes/VolumeRpc.ts"
import type { Disk } from "../platform/volumes/Volumes.ts"
import * as LaunchFile from "../runtime/executor/process/LaunchFile.ts"
import * as Bubblewrap from "../runtime/executor/sandbox/Bubblewrap.ts"
import { type Profile, Sandbox } from "../runtime/executor/sandbox/Sandbox.ts"
import * as Scan from "../runtime/executor/Scan.ts"
import * as DataVersion from "./DataVersion.ts"
import * as NodeStore from "./NodeStore.ts"

export interface Options {
  readonly name: string
  readonly dataDir: string
  /** The directory that has both data slots of the machine, or one of the slots if `isSlot` is set. */
  readonly homeDir: string
  readonly isSlot: boolean
  readonly isolation: Isolation | undefined
}

const scanMain = fileURLToPath(new URL("../runtime/executor/ScanMain.ts", import.meta.url))

const singleModule = "a bundle of one module has no directory for a volume; deploy it with `shoal deploy --volume PATH`"

/** Decodes the output of `ScanMain`. */
async function* decode(child: ChildProcess): AsyncGenerator<Volume.Item> {
  if (child.stdout === null || child.stderr === null) throw new Error("cannot start the process that reads the volume")
  const ended = Promise.all([text(child.stderr), once(child, "close")])
  ended.catch(() => {}) // It is awaited below.
  let pending = Buffer.alloc(0)
  for await (const data of child.stdout) {
    pending = Buffer.concat([pending, data])
    while (pending.length >= 4) {
      const length = pending.readInt32BE()
      const end = 4 + Math.abs(length)
      if (end > 4 + Volume.chunkBytes) throw new Error("the process that reads the volume sent invalid data")
      if (pending.length < end) break
      yield length < 0 ? JSON.parse(String(pending.subarray(4, end))) : pending.subarray(4, end)
      pending = pending.subarray(end)
    }
  }
  const [errors, [code, signal]] = await ended
  if (code !== 0) {
    throw new Error(errors.slice(0, 500) || `the process that reads the volume ended with ${signal ?? code}`)
  }
}

const startScan = async (root: string, profile: Profile | undefined, isInUse: boolean) => {
  const sandbox = profile && new Sandbox(profile)
  const scratch = sandbox === undefined ? `${root}.scratch` : "/tmp"
  if (sandbox === undefined) await Directory.remove(scratch).then(() => Fs.mkdir(scratch))
  sandbox?.mounts.push("--ro-bind", root, root)
  const [args, stdio] = [
    ["--no-warnings", scanMain, root, ...isInUse ? [scratch] : []],
    ["ignore", "pipe", "pipe"] as const
  ]
  const child =
    sandbox?.spawn({ args: [process.execPath, ...args], cwd: "/", env: {}, stdio, memoryMb: 0, isHost: true })
      ?? spawn(process.execPath, args, { stdio: [...stdio], env: {} })
  const close = async (): Promise<void> => {
    child.kill("SIGKILL")
    await (sandbox?.close() ?? Directory.remove(scratch))
  }
  return { items: decode(child), close }
}

/** Writes a tree to a new directory. Links are created last, so that no file is ever written through one. */
const extract = async (root: string, items: AsyncIterable<Volume.Item>): Promise<void> => {
  const [directories, links] = [new Set([root]), new Map<string, string>()]
  let file: { readonly handle: Fs.FileHandle; readonly mtime: number } | undefined
  const finishFile = async (): Promise<void> => {
    await file?.handle.utimes(file.mtime, file.mtime)
    await file?.handle.sync()
    await file?.handle.close()
    file = undefined
  }
  try {
    for await (const item of items) {
      if (item instanceof Uint8Array) {
        await file?.handle.appendFile(item)
        continue
      }
      await finishFile()
      const path = Path.join(root, item.path)
      const directory = item.kind === "directory" ? path : Path.dirname(path)
      if (directory === root) {
        const types = Volume.fileExtensions.map((extension) => `.${extension}`).join(", ")
        throw new Error(`${item.path} must be a directory, or a file whose name ends in ${types}`)
      }
      if (!directories.has(directory)) await Fs.mkdir(directory, { recursive: true })
      for (let each = directory; !directories.has(each); each = Path.dirname(each)) directories.add(each)
      if (item.kind === "directory") await Fs.chmod(path, item.mode & 0o777 | 0o700)
      else if (item.kind === "link") links.set(path, item.target ?? "")
      else {file = {
          handle: await Fs.open(path, "wx", item.mode & 0o777 | 0o600),
          mtime: Math.max(0, item.mtimeMs) / 1000
        }}
    }
    await finishFile()
  } finally {
    await file?.handle.close()
  }
  for (const [path, target] of links) await Fs.symlink(target, path)
  for (const directory of directories) await DataDirectory.sync(directory)
}

const write = async (root: string, directories: ReadonlyArray<string>, items: AsyncIterable<Volume.Item>) => {
  const partial = `${root}.partial`
  await Directory.remove(partial)
  try {
    for (const directory of [partial, ...directories.map((name) => Path.join(partial, name))]) {
      await DataDirectory.make(directory)
    }
    await extract(partial, items)
    await DataDirectory.make(root)
    const existing = await Fs.readdir(root)
    for (const name of await Fs.readdir(partial)) {
      if (!existing.includes(name)) await Fs.rename(Path.join(partial, name), Path.join(root, name))
    }
    await DataDirectory.sync(root)
  } finally {
    await Directory.remove(partial)
  }
}

const fits = async (root: string): Promise<boolean> => {
  let [bytes, files] = [0, 0]
  for await (const [, { size }] of Scan.list(root, await Fs.readdir(root))) {
    if ((bytes += size) > Volume.maxBytes || ++files > Volume.maxFiles) return false
  }
  return true
}

export const makeDisk = (root: string, { dataDir, isolation, name }: Omit<Options, "homeDir" | "isSlot">): Disk => {
  const location = (copy: string): string => Path.join(root, "data", copy)
  const explain = (cause: unknown): VolumeError =>
    Schema.is(VolumeError)(cause) ? cause : failed(`${name}: ${SystemError.explainFile(cause, root)}`)
  const attempt = <A>(run: () => Promise<A>) => Effect.uninterruptible(Effect.tryPromise({ try: run, catch: explain }))
  let profile: Promise<Profile> | undefined
  const probe = async () => isolation && (profile ??= Bubblewrap.probe({ ...isolation, cgroup: false }))
  return {
    location,
    list: (copy) =>
      attempt(() =>
        Fs.readdir(location(copy)).catch((cause) => SystemError.codeOf(cause) === "ENOENT" ? [] : Promise.reject(cause))
      ),
    fits: (copy) => attempt(() => fits(location(copy))),
    read: (copy, { isInUse }) =>
      Effect.acquireRelease(
        attempt(async () => startScan(location(copy), await probe(), isInUse)),
        ({ close }) => Effect.promise(close)
      ).pipe(Effect.map(({ items }) => Stream.fromAsyncIterable(items, explain)), Stream.unwrap),
    readProject: Effect.fnUntraced(function*(entry, paths) {
      if (!Launch.isLaunchFile(entry)) return yield* new VolumeError({ reason: "bad-request", message: singleModule })
      const { cwd = "" } = yield* attempt(async () => LaunchFile.read(Path.dirname(entry)))
      // A database's latest transactions may be in its journal.
      const journals = paths.filter(Volume.isFile).flatMap((path) => Volume.sidecars.map((suffix) => path + suffix))
      return Stream.fromAsyncIterable(Scan.walk(Path.join(entry, "..", cwd), [...paths, ...journals]), explain)
    }),
    write: (copy, directories, items) =>
      attempt(() => write(location(copy), directories, Stream.toAsyncIterable(items))),
    remove: (copy) =>
      attempt(() => Directory.remove(`${location(copy)}.partial`).then(() => Directory.remove(location(copy)))),
    markInUse: (isInUse) => attempt(() => DataVersion.mark(dataDir, isInUse))
  }
}

export const make = Effect.fnUntraced(function*({ homeDir, isSlot, ...options }: Options) {
  const root = Path.join(
    yield* Effect.promise(() => Fs.realpath(isSlot ? DataSlots.rootOf(homeDir) : homeDir)),
    "volumes"
  )
  // If the disk is full, the first operation that needs the directory reports it.
  yield* Effect.ignore(Effect.tryPromise(() => DataDirectory.make(root)))
  return yield* VolumeNode.make(NodeStore.make(root), makeDisk(root, options))
})
