/** The entry point of the process that uses a directory with backups: `FolderMain DIRECTORY`. See `FolderProcess`. */
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import process from "node:process"
import * as DataDirectory from "../../../os/DataDirectory.ts"
import * as SystemError from "../../../os/SystemError.ts"
import type { Mount, Operations, Reply, Request } from "./FolderMessages.ts"

/** Apps may use the same disk. */
const reserveBytes = 32 * 1024 * 1024
const pieceBytes = 256 * 1024

const directory = process.argv[2] ?? ""
const handles = new Map<number, Fs.FileHandle>()

const nearlyFull = new Error(
  "its disk is nearly full, and a new backup is stored before an old one is deleted; free some space, or lower --keep"
)

const handleOf = (file: number): Fs.FileHandle => {
  const handle = handles.get(file)
  if (handle === undefined) throw new Error("the file is closed")
  return handle
}

const findMountPoint = async (path: string): Promise<string> => {
  const parent = Path.dirname(path)
  return parent === path || (await Fs.stat(parent)).dev !== (await Fs.stat(path)).dev ? path : findMountPoint(parent)
}

const unescape = (field: string): string =>
  field.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)))

const findMount = async (): Promise<Mount> => {
  const mountPoint = await findMountPoint(await Fs.realpath(directory))
  // Only Linux has this table.
  const table = await Fs.readFile("/proc/self/mountinfo", "utf8").catch(() => "")
  const [mountRoot] = table.split("\n").map((line) => line.split(" ").slice(3, 5).map(unescape))
    .findLast(([, point]) => point === mountPoint) ?? []
  return { mountPoint, ...mountRoot !== undefined && { mountRoot } }
}

const operations: {
  readonly [K in keyof Operations]: (input: Operations[K]["input"]) => Promise<Operations[K]["output"]>
} = {
  mount: findMount,
  list: () => Fs.readdir(directory),
  remove: (name) => Fs.rm(Path.join(directory, name), { force: true }),
  open: async ({ flags, name }) => {
    const handle = await Fs.open(Path.join(directory, name), flags, 0o600)
    handles.set(handle.fd, handle)
    return handle.fd
  },
  read: async (file) => {
    const { buffer, bytesRead } = await handleOf(file).read({ buffer: Buffer.allocUnsafe(pieceBytes) })
    return buffer.subarray(0, bytesRead)
  },
  append: async ({ bytes, file }) => {
    const { bavail, blocks, bsize } = await Fs.statfs(directory)
    // Some network file systems report no size.
    if (blocks > 0 && bytes.length > 0 && bavail * bsize - bytes.length < reserveBytes) throw nearlyFull
    await handleOf(file).appendFile(bytes)
  },
  sync: async (file) => {
    await handleOf(file).sync()
    // Some file systems cannot sync a directory.
    await DataDirectory.sync(directory).catch(() => {})
  },
  close: async (file) => {
    const handle = handleOf(file)
    handles.delete(file)
    await handle.close()
  }
}

const perform = async <K extends keyof Operations>({ id, input, operation }: Request<K>): Promise<Reply> => {
  try {
    return { id, output: await operations[operation](input) }
  } catch (cause) {
    const isFull = cause === nearlyFull || ["ENOSPC", "EDQUOT"].includes(SystemError.codeOf(cause) ?? "")
    return { id, failure: SystemError.explainFile(cause, Path.join(directory, "backup")), isFull }
  }
}

process.on(
  "message",
  (request: Request<keyof Operations>) => void perform(request).then((reply) => process.send?.(reply))
)
// An ordinary exit would wait for the threads that are stuck.
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"))
// A service manager or a terminal signals every process, but the parent still has to remove its partial upload.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {})
