/** The node's host processes: the shared host, the dedicated and sandboxed ones, and the supervisor of apps. A host
 * starts when it is first needed.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions). */
import * as Os from "node:os"
import process from "node:process"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as DevMode from "../../../os/DevMode.ts"
import type * as Control from "../channel/Control.ts"
import type { Sandboxes } from "../sandbox/Sandboxes.ts"
import * as ExecutorHost from "./ExecutorHost.ts"
import type { ExecutorWorker } from "./ExecutorWorker.ts"
import * as Launcher from "./Launcher.ts"
import { SocketDirectory } from "./SocketDirectory.ts"
import { closedError, sandboxFailure } from "./StartFailure.ts"

export interface Options extends Pick<ExecutorHost.Options, "clock" | "hasKernelKilled" | "onLine"> {
  readonly folder: string | undefined
  readonly sandboxes: Sandboxes | undefined
  /** Whether the shared host may exit when it has no workers. */
  readonly isResting: () => boolean
  readonly onExit: (host: ExecutorHost.ExecutorHost, reason: Executor.ExitReason, isShared: boolean) => void
}

interface Dedicated {
  readonly env?: Launcher.Environment | undefined
  /** Absent for a spare or a group. */
  readonly spec?: Executor.StartSpec
  /** Creates the launcher on a node without isolation. */
  readonly bare?: (folder: SocketDirectory, memoryMb: number, boot: Control.Boot) => Launcher.Launcher
}

export class Hosts {
  readonly #options: Options
  readonly #folder: SocketDirectory
  readonly #sandboxes: Sandboxes | undefined
  readonly #hosts = new Set<ExecutorHost.ExecutorHost>()
  /** Hosts for functions whose environment variables affect the whole process, such as `NODE_OPTIONS`. The key is the
   * JSON encoding of those variables. */
  readonly #hostsByEnv = new Map<string, ExecutorHost.ExecutorHost>()
  #shared: ExecutorHost.ExecutorHost | undefined
  #supervisor: ExecutorHost.ExecutorHost | undefined
  #closed = false

  constructor(options: Options) {
    this.#options = options
    this.#sandboxes = options.sandboxes
    this.#folder = new SocketDirectory(options.folder)
  }

  get pids(): ReadonlyArray<number> {
    return [...this.#hosts].flatMap(({ pid }) => pid === undefined ? [] : [pid])
  }

  /** The processes of groups stop last, once `unloaded` has resolved. */
  async close(unloaded?: Promise<void>): Promise<void> {
    this.#closed = true
    await Promise.all([...this.#hosts].map(async (host) => {
      if ([...host.workers].some(({ onReport }) => onReport !== undefined)) await unloaded
      await host.close({ kind: "stopped", message: "the executor closed" })
    }))
    this.#folder.remove()
  }

  /** Spawns a worker in a new host, which is sandboxed if the node isolates functions. */
  async spawnAlone(
    memoryMb: number,
    boot: Control.Boot,
    { bare = Launcher.dedicated, env, spec }: Dedicated = {}
  ): Promise<ExecutorWorker> {
    if (this.#closed) throw closedError()
    let launcher: Launcher.Launcher | undefined
    try {
      const own = { ...boot, isDev: DevMode.isOn }
      launcher = this.#sandboxes?.handler(this.#folder, { memoryMb, boot: own, spec }) ??
        bare(this.#folder, memoryMb, own)
      return spawnDedicated(this.#host(env, "worker", launcher), memoryMb, boot)
    } catch (error) {
      await launcher?.close?.()
      throw sandboxFailure(error)
    }
  }

  /** Returns the supervisor, and starts it if necessary. */
  supervise(): ExecutorHost.ExecutorHost {
    if (this.#closed) throw closedError()
    if (this.#supervisor?.alive !== true) {
      const PATH = process.env["PATH"] ?? "/usr/local/bin:/usr/bin:/bin"
      this.#supervisor = this.#host({ PATH, TMPDIR: Os.tmpdir() }, "process", this.#sandboxes?.supervisor(this.#folder))
    }
    return this.#supervisor
  }

  /** Spawns a worker in the host of the functions that need these process variables. */
  spawnWith(env: Launcher.Environment, memoryMb: number, boot: Control.Boot): Promise<ExecutorWorker> {
    return spawnDedicated(this.#hostWith(env), memoryMb, boot)
  }

  #hostWith(env: Launcher.Environment): ExecutorHost.ExecutorHost {
    const key = JSON.stringify(env)
    const known = this.#hostsByEnv.get(key)
    if (known?.alive === true) return known
    const host = this.#host(env, "worker", Launcher.dedicated(this.#folder))
    this.#hostsByEnv.set(key, host)
    void host.exited.then(() => {
      if (this.#hostsByEnv.get(key) === host) this.#hostsByEnv.delete(key)
    })
    return host
  }

  #sharedHost(): ExecutorHost.ExecutorHost {
    if (this.#shared === undefined || !this.#shared.alive || this.#shared.isFull) this.#shared = this.#host()
    return this.#shared
  }

  /** Spawns a worker in the shared host. If the shared host is full, starts a new host first. */
  async spawn(memoryMb: number, boot: Control.Boot): Promise<ExecutorWorker> {
    if (this.#sandboxes !== undefined) return this.spawnAlone(memoryMb, boot)
    const host = this.#sharedHost()
    try {
      const worker = await host.spawnWorker(memoryMb, boot)
      void worker.exited.then(() => {
        if (host.size === 0 && (host.isFull || this.#options.isResting())) {
          host.kill({ kind: "stopped", message: "the host process has no remaining instances" })
        }
      })
      return worker
    } catch (reason) {
      // If even an empty host has no room, another host will not help.
      if (!host.isFull || host.size === 0) throw reason
      return this.spawn(memoryMb, boot)
    }
  }

  #host(
    env?: Launcher.Environment,
    runtime: ExecutorHost.Options["runtime"] = "worker",
    launcher = Launcher.plain(this.#folder)
  ): ExecutorHost.ExecutorHost {
    const host: ExecutorHost.ExecutorHost = new ExecutorHost.ExecutorHost({
      clock: this.#options.clock,
      runtime,
      launcher,
      env: env ?? {},
      onLine: this.#options.onLine,
      onExit: (reason) => this.#options.onExit(host, reason, host === this.#shared),
      hasKernelKilled: this.#options.hasKernelKilled
    })
    this.#hosts.add(host)
    void host.exited.then(() => this.#hosts.delete(host))
    return host
  }
}

/** Spawns a worker in a dedicated host, and stops the host when its last worker exits. */
const spawnDedicated = async (
  host: ExecutorHost.ExecutorHost,
  memoryMb: number,
  boot: Control.Boot
): Promise<ExecutorWorker> => {
  const end = (): void => {
    if (host.size === 0) host.kill({ kind: "stopped", message: "the host process has no remaining instances" })
  }
  try {
    const worker = await host.spawnWorker(memoryMb, boot)
    void worker.exited.then(end)
    return worker
  } catch (reason) {
    end()
    throw reason
  }
}
