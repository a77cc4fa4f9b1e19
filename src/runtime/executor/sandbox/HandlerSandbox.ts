/** The sandbox of one handler instance or group, which holds a process with one JavaScript thread.
 *
 * A spare starts before its function is known, and mounts cannot be added later. So it mounts an empty directory, and
 * the node links the function's files into that directory. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { setImmediate as nextTurn } from "node:timers/promises"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as Directory from "../../../os/Directory.ts"
import type * as Control from "../channel/Control.ts"
import * as Autogroup from "../host/Autogroup.ts"
import * as Priority from "../host/Priority.ts"
import type * as Launcher from "../pool/Launcher.ts"
import type { SocketDirectory } from "../pool/SocketDirectory.ts"
import { argumentsOf, HandlerProcess, stdio } from "./HandlerProcess.ts"
import { type Profile, Sandbox } from "./Sandbox.ts"
import * as Sockets from "./Sockets.ts"
import * as SystemMounts from "./SystemMounts.ts"

/** Where a handler finds its files. */
const mountPoint = "/function"
/** Linking more files than this would stall the gateway, so such a function mounts its directory in a new sandbox. */
const maxLinks = 200

/** Returns the directory that holds the files of this function alone. A bundle without assets has none. */
const assetsOf = ({ cache }: Profile, bundlePath: string): string | undefined =>
  SystemMounts.contains(cache, bundlePath)
    ? Path.join(cache, Path.relative(cache, bundlePath).split(Path.sep)[0] ?? "")
    : undefined

/** Lists the directories and files under `root`, parents first. Returns undefined if there are too many to link. */
const list = (root: string): ReadonlyArray<Fs.Dirent> | undefined => {
  const entries = Fs.readdirSync(root, { withFileTypes: true })
  for (const entry of entries) {
    if (entries.length > maxLinks) return undefined
    if (!entry.isDirectory()) continue
    for (const child of Fs.readdirSync(Path.join(entry.parentPath, entry.name), { withFileTypes: true })) {
      entries.push(child)
    }
  }
  return entries
}

const link = (from: string, to: string): void => {
  try {
    Fs.linkSync(from, to)
  } catch {
    Fs.copyFileSync(from, to) // The file system has no hard links.
  }
}

export const hasGrant = ({ grants }: Profile, name: string): boolean => grants.some((grant) => grant.function === name)

export const fitsSpare = (profile: Profile, { bundlePath, name }: Executor.StartSpec): boolean => {
  const assets = assetsOf(profile, bundlePath)
  return !hasGrant(profile, name) && (assets === undefined || list(assets) !== undefined)
}

/** Links any number of files, without stalling the gateway. */
const linkTree = async (from: string, to: string): Promise<void> => {
  await Fs.promises.mkdir(to)
  const entries = await Fs.promises.readdir(from, { withFileTypes: true })
  for (const each of entries) {
    if (each.isDirectory()) await linkTree(Path.join(from, each.name), Path.join(to, each.name))
    else link(Path.join(from, each.name), Path.join(to, each.name))
    if (entries.length > maxLinks) await nextTurn()
  }
}

export interface Options {
  readonly memoryMb: number
  readonly boot: Control.Boot
  /** Absent for a spare or a group. */
  readonly spec?: Executor.StartSpec | undefined
}

export class HandlerSandbox implements Launcher.Launcher {
  readonly connect = Sockets.connect
  readonly #profile: Profile
  readonly #sandbox: Sandbox
  readonly #socket: string
  readonly #options: Options
  /** The host's side of `mountPoint`, unless the function's directory is mounted there. */
  readonly #files: string | undefined
  #process: HandlerProcess | undefined

  constructor(profile: Profile, folder: SocketDirectory, options: Options) {
    this.#profile = profile
    this.#options = options
    const { spec } = options
    const sandbox = this.#sandbox = new Sandbox(profile, spec?.name)
    const assets = spec && assetsOf(profile, spec.bundlePath)
    const files = assets ?? (this.#files = sandbox.makeDirectory("function"))
    const sockets = Path.dirname(this.#socket = Sockets.makePath(folder))
    sandbox.mounts.push("--ro-bind", files, mountPoint, "--bind", sockets, sockets)
  }

  get monitor(): Launcher.Launcher["monitor"] {
    return this.#process?.monitor
  }

  socketPath(): string {
    return this.#socket
  }

  launch(
    { flags }: Launcher.Program,
    env: Launcher.Environment,
    onMessage: (message: Control.ToNode) => void
  ): Launcher.Launched {
    const { boot, memoryMb } = this.#options
    const data: Control.SandboxData = { ...boot, path: this.#socket }
    const child = this.#sandbox.spawn({
      args: [process.execPath, ...argumentsOf(flags, memoryMb, data)],
      cwd: "/tmp",
      env,
      stdio,
      memoryMb,
      isHost: true
    })
    if (child.pid === undefined) return { child, send: () => {} }
    // bubblewrap is still waiting for its arguments, so every process in the sandbox inherits this.
    Priority.lower(boot.nice, child.pid)
    // The start queue limits how many sandboxes boot at once, so those that calls wait for keep their session's share until
    // they load their function. There is no log for a failure yet, but `lowerPriority` tries again and reports it.
    if (boot.isBackground === true) Autogroup.lower(child.pid, boot.nice, () => {})
    const { drain, send } = this.#process = new HandlerProcess(
      this.#sandbox,
      child,
      onMessage,
      boot.group !== undefined
    )
    return { child, drain, send }
  }

  lowerPriority(leader: number, nice: number, warn: Autogroup.Warn): void {
    Autogroup.lower(leader, nice, warn)
    this.#process?.lowerPriority(nice, warn)
  }

  provide(bundlePath: string): string {
    const assets = assetsOf(this.#profile, bundlePath)
    const entry = Path.relative(assets ?? Path.dirname(bundlePath), bundlePath)
    const files = this.#files
    if (files !== undefined && assets === undefined) link(bundlePath, Path.join(files, entry))
    if (files !== undefined && assets !== undefined) {
      for (const each of list(assets) ?? []) {
        const from = Path.join(each.parentPath, each.name)
        const to = Path.join(files, Path.relative(assets, from))
        if (each.isDirectory()) Fs.mkdirSync(to)
        else link(from, to)
      }
    }
    return Path.join(mountPoint, entry)
  }

  async lend({ bundlePath, directory, until }: Launcher.Loan): Promise<string> {
    if (this.#files === undefined) throw new Error("the sandbox belongs to one function")
    const assets = assetsOf(this.#profile, bundlePath)
    const entry = Path.relative(assets ?? Path.dirname(bundlePath), bundlePath)
    const files = Path.join(this.#files, directory)
    try {
      if (assets !== undefined) await linkTree(assets, files)
      else {
        Fs.mkdirSync(files)
        link(bundlePath, Path.join(files, entry))
      }
    } finally {
      // Whatever remains is removed with the sandbox.
      until.then(() => Directory.remove(files)).catch(() => {})
    }
    return Path.join(mountPoint, directory, entry)
  }

  explainExit(): Partial<Executor.ExitReason> {
    if (this.#sandbox.isOutOfMemory) return { kind: "out-of-memory", message: "the kernel enforced its memory limit" }
    return this.#process?.explainExit() ?? {}
  }

  async close(): Promise<void> {
    await this.#sandbox.close()
    await Sockets.remove(Path.dirname(this.#socket))
  }
}
