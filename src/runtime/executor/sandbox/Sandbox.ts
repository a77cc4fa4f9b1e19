/** One bubblewrap sandbox, which runs one command and owns a scratch directory for its private `/tmp`.
 *
 * bubblewrap leads a new process group, and its child is the init process of a new PID namespace. Killing that child
 * kills every process in the sandbox. Nothing outside may touch a directory that the sandbox can write until `kill` has
 * resolved, because a running process could redirect the access with a symlink.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions). */
import { type ChildProcess, type IOType, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import type { Duplex } from "node:stream"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import type { Mount } from "../../../contract/protocol/Isolation.ts"
import * as Directory from "../../../os/Directory.ts"
import * as ProcessGroup from "../process/ProcessGroup.ts"
import { Cgroup } from "./Cgroup.ts"
import * as NamespaceFilter from "./NamespaceFilter.ts"

/** The settings that all of a node's sandboxes share. See `Bubblewrap.probe`. */
export interface Profile {
  /** The path of bubblewrap. */
  readonly program: string
  /** Before 0.8, bubblewrap cannot forbid user namespaces, and may be unable to limit `/dev/shm`. The sandbox then gets
   * a seccomp filter, and keeps shared memory on disk. */
  readonly isLegacy: boolean
  /** The arguments for the namespaces and the system's files. */
  readonly args: ReadonlyArray<string>
  /** The directories that `args` cover. */
  readonly covered: ReadonlyArray<string>
  /** The paths at which the sandbox gets private, writable directories. */
  readonly temporary: ReadonlyArray<string>
  /** The asset cache, which also holds the scratch directories. The node clears it at startup. */
  readonly cache: string
  readonly grants: ReadonlyArray<Mount>
  readonly hasOverlay: boolean
  /** The directory of the node's delegated cgroup. */
  readonly cgroup?: string | undefined
}

export interface Command {
  /** The program and its arguments. */
  readonly args: ReadonlyArray<string>
  readonly cwd: string
  readonly env: Readonly<Record<string, string | undefined>>
  readonly stdio: ReadonlyArray<IOType | number>
  readonly memoryMb: number
  /** Whether the sandbox ignores termination signals, and instead ends with the current thread or with the command. */
  readonly isHost?: boolean
}

/** How long bubblewrap may take to report its child. */
const reportMs = 1000

export class Sandbox {
  readonly directory: string
  /** Further arguments for bubblewrap, which `spawn` reads. */
  readonly mounts: Array<string> = []
  readonly #profile: Profile
  #cgroup: Cgroup | undefined
  #leader: number | undefined
  /** Resolves once bubblewrap has reported its child or has exited. */
  #started: Promise<unknown> | undefined

  /** Without a function's `name`, the sandbox gets no granted paths. */
  constructor(profile: Profile, name?: string) {
    this.#profile = profile
    // A mount hides the earlier ones below it, so parents come first.
    const grants = profile.grants.filter((grant) => grant.function === name).sort((a, b) =>
      a.path.length - b.path.length
    )
    for (const { path, source, writable } of grants) {
      if (!Fs.existsSync(source) || Fs.realpathSync(source) !== source) {
        throw new Error(`the granted path ${path} is missing or has become a symlink; restore it, or remove the grant`)
      }
      this.mounts.push(writable ? "--bind" : "--ro-bind", source, path)
    }
    this.directory = Fs.realpathSync(Fs.mkdtempSync(Path.join(profile.cache, "sandbox-")))
  }

  get isOutOfMemory(): boolean {
    return this.#cgroup?.isOutOfMemory === true
  }

  /** The directory of the sandbox's own cgroup, once it has been spawned in one. */
  get cgroup(): string | undefined {
    return this.#cgroup?.path
  }

  /** Makes directories of the host writable in the sandbox, at the same paths. */
  share(directories: ReadonlyArray<string>): void {
    for (const directory of directories) this.mounts.push("--bind", directory, directory)
  }

  /** Creates a symbolic link that exists only in the sandbox. */
  link(target: string, path: string): void {
    this.mounts.push("--symlink", target, path)
  }

  /** The directory on the host that the sandbox sees as `/tmp`. */
  get temporary(): string | undefined {
    return Path.join(this.directory, "tmp")
  }

  makeDirectory(name: string): string {
    const path = Path.join(this.directory, name)
    Fs.mkdirSync(path)
    return path
  }

  /** Call it only once. The variables travel through a pipe: as arguments they would be public, and as bubblewrap's own
   * environment they could load code outside the sandbox, as `LD_PRELOAD` does. */
  spawn({ args, cwd, env, isHost = false, memoryMb, stdio }: Command): ChildProcess {
    const { args: shared, cgroup, covered, isLegacy, program, temporary } = this.#profile
    const scratch = (path: string) => ["--bind", this.makeDirectory(path.slice(1).replaceAll("/", "-")), path]
    const options = [
      [...temporary.flatMap(scratch), ...shared],
      isLegacy ? [...scratch("/dev/shm"), "--seccomp", String(stdio.length + 2)] : [],
      this.mounts,
      ["/", ...covered].flatMap((path) => ["--remount-ro", path]),
      ["--chdir", cwd, "--info-fd", String(stdio.length + 1)],
      isHost ? ["--die-with-parent"] : [],
      ...Object.entries({ HOME: "/tmp", ...env }).map(([name, value]) =>
        value === undefined ? [] : ["--setenv", name, value]
      )
    ].flat()
    if (options.some((option) => option.includes("\0"))) throw new Error("a variable or path contains a null character")
    // The shell reports a missing program with its usual exit code.
    const command = args[0] === process.execPath ? args : ["/bin/sh", "-c", "exec \"$@\"", "sh", ...args]
    const line = [program, "--args", String(stdio.length), "--", ...command]
    const [first = "", ...rest] = isHost ? ["/bin/sh", "-c", "trap '' TERM INT HUP; exec \"$@\"", "sh", ...line] : line
    this.#cgroup = cgroup === undefined ? undefined : new Cgroup(cgroup, Path.basename(this.directory), memoryMb)
    options.unshift(...this.#cgroup?.mount ?? [])
    const pipes = Array<IOType>(isLegacy ? 3 : 2).fill("pipe")
    const child = spawn(first, rest, { cwd: "/", env: {}, stdio: [...stdio, ...pipes], detached: true })
    const leader = this.#leader = child.pid
    if (leader === undefined) return child
    const [input, info, filter] = child.stdio.slice(stdio.length) as [Duplex, Duplex, Duplex?]
    // If bubblewrap has exited, its exit reports the failure.
    for (const pipe of [input, filter]) pipe?.on("error", () => {}).resume()
    filter?.end(NamespaceFilter.make(process.arch))
    // bubblewrap waits for its arguments, so it joins the cgroup before it creates any process.
    void Promise.resolve(this.#cgroup?.add(leader)).then(
      () => input.end(`${options.join("\0")}\0`),
      (error: Error) => child.kill("SIGKILL") && child.emit("error", error)
    )
    this.#started = text(info).then((json) => ProcessGroup.enclose(leader, JSON.parse(json)["child-pid"]))
      .catch(() => {}) // bubblewrap exited before it had a child.
    return child
  }

  /** Returns the ID that the command's process has outside the sandbox. Call it once the command is running. */
  async findCommand(): Promise<number | undefined> {
    await this.#started
    return this.#leader === undefined ? undefined : ProcessGroup.findCommand(this.#leader)
  }

  /** Resolves once no process is left in the sandbox. */
  async kill(): Promise<void> {
    const leader = this.#leader
    if (leader === undefined) return
    await Promise.race([this.#started, sleep(reportMs, undefined, { ref: false })])
    ProcessGroup.signal(leader, "SIGKILL")
    for (let waitMs = 1; ProcessGroup.killEnclosed(leader); waitMs = Math.min(1000, 2 * waitMs)) {
      await sleep(waitMs)
    }
    this.#leader = undefined
  }

  /** Kills the sandbox and removes its files. Whatever cannot be removed is left for the node's next start. */
  async close(): Promise<void> {
    await this.kill()
    await this.#cgroup?.remove()
    await Directory.remove(this.directory).catch(() => {})
  }
}
