/** The sandbox of one handler instance, which holds a host process with one worker thread.
 *
 * A spare starts before its function is known, and mounts cannot be added later. So it mounts an empty directory, and
 * the node links the function's files into that directory. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import type { Duplex } from "node:stream"
import type * as Executor from "../../../platform/functions/protocol/Executor.ts"
import type * as Control from "../channel/Control.ts"
import * as HostMessages from "../channel/HostMessages.ts"
import type * as Launcher from "../pool/Launcher.ts"
import type { SocketDirectory } from "../pool/SocketDirectory.ts"
import * as Output from "../process/Output.ts"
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

export const fitsSpare = (profile: Profile, { bundlePath, name }: Executor.StartSpec): boolean => {
  const assets = assetsOf(profile, bundlePath)
  return !profile.grants.some((grant) => grant.function === name) &&
    (assets === undefined || list(assets) !== undefined)
}

export class HandlerSandbox implements Launcher.Launcher {
  readonly connect = Sockets.connect
  readonly #profile: Profile
  readonly #sandbox: Sandbox
  readonly #socket: string
  readonly #memoryMb: number
  /** The host's side of `mountPoint`, unless the function's directory is mounted there. */
  readonly #files: string | undefined
  #setupError: string | undefined

  /** Without a `spec`, the sandbox is a spare. */
  constructor(profile: Profile, folder: SocketDirectory, memoryMb: number, spec?: Executor.StartSpec) {
    this.#profile = profile
    this.#memoryMb = memoryMb
    const sandbox = this.#sandbox = new Sandbox(profile, spec?.name)
    const assets = spec && assetsOf(profile, spec.bundlePath)
    const files = assets ?? (this.#files = sandbox.makeDirectory("function"))
    const sockets = Path.dirname(this.#socket = Sockets.makePath(folder))
    sandbox.mounts.push("--ro-bind", files, mountPoint, "--bind", sockets, sockets)
  }

  socketPath(): string {
    return this.#socket
  }

  /** The host believes that it has an IPC channel. The node reads a plain pipe instead, because its own end of such a
   * channel would buffer without limit, and would throw on malformed input. */
  launch(main: string, env: Launcher.Environment, onMessage: (message: Control.ToAgent) => void): Launcher.Launched {
    const child = this.#sandbox.spawn({
      args: [process.execPath, main],
      cwd: "/tmp",
      env: { ...env, NODE_CHANNEL_FD: "3" },
      stdio: ["ignore", "ignore", "pipe", "pipe"],
      memoryMb: this.#memoryMb,
      isHost: true
    })
    if (child.pid === undefined) return { child, send: () => {} }
    child.stderr?.on("error", () => {}).once("data", (data: Buffer) => {
      this.#setupError = /^bwrap: .{1,500}/.exec(data.toString())?.[0]
      child.stderr?.resume()
    })
    const [pipe, parse] = [child.stdio[3] as Duplex, HostMessages.make()]
    Output.readJson(pipe, (value) => {
      const message = parse(value)
      if (message !== undefined) onMessage(message)
    })
    return { child, send: (message) => void pipe.write(`${JSON.stringify(message)}\n`) }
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

  explainExit(): Partial<Executor.ExitReason> {
    if (this.#sandbox.isOutOfMemory) return { kind: "out-of-memory", message: "the kernel enforced its memory limit" }
    return this.#setupError === undefined ? {} : { message: `its sandbox could not be created: ${this.#setupError}` }
  }

  async close(): Promise<void> {
    await this.#sandbox.close()
    await Sockets.remove(Path.dirname(this.#socket))
  }
}
