/** Starts a host process and connects to its workers. A node with isolation uses the launchers in `sandbox/`. */
import { type ChildProcess, spawn } from "node:child_process"
import type * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Control from "../channel/Control.ts"
import * as Autogroup from "../host/Autogroup.ts"
import type { SocketDirectory } from "./SocketDirectory.ts"

export type Environment = Readonly<Record<string, string>>

export interface Program {
  /** The options for Node.js. */
  readonly flags: ReadonlyArray<string>
  readonly main: URL
}

export interface Launched {
  /** The leader of a new process group. */
  readonly child: ChildProcess
  readonly send: (message: Control.ToHost) => void
  /** Resolves once the last messages of a child that has exited have arrived. */
  readonly drain?: () => Promise<unknown>
}

export interface Loan {
  readonly bundlePath: string
  /** A name that no other member of the process has. */
  readonly directory: string
  /** The files are removed once this has resolved. */
  readonly until: Promise<void>
}

export interface Launcher {
  /** Set if the node measures the host's memory itself. See `MemoryMonitor`. */
  readonly monitor?: { wake(): void; measure(): void } | undefined
  launch(program: Program, env: Environment, onMessage: (message: Control.ToNode) => void): Launched
  /** Returns the path on which a new worker is to listen. */
  socketPath(): string
  connect(socket: Net.Socket, path: string): void
  /** Lowers the CPU priority of the whole host, which is about to load a function. */
  lowerPriority?(pid: number, nice: number, warn: Autogroup.Warn): void
  /** Makes a bundle and its assets available to the host, and returns the path at which the host finds it. */
  provide?(bundlePath: string): string
  /** Like `provide`, for a member of a group. */
  lend?(loan: Loan): Promise<string>
  /** Returns what is known about the host's exit besides its status. */
  explainExit?(): Partial<Executor.ExitReason>
  /** Cleans up after the host has exited. */
  close?(): Promise<void>
}

let sockets = 0

/** Runs the host as an ordinary child process. The node removes `folder` on shutdown, and the host removes it if the node
 * dies. */
export const plain = (folder: SocketDirectory, args: ReadonlyArray<string> = []): Launcher => ({
  launch: ({ flags, main }, env, onMessage) => {
    const child = spawn(process.execPath, [...flags, fileURLToPath(main), ...args], {
      stdio: ["ignore", "ignore", "ignore", "ipc"],
      env: { ...env },
      detached: true
    }).on("message", onMessage)
    return { child, send: (message) => void (child.connected && child.send(message, () => {})) }
  },
  socketPath: () => Path.join(folder.path, `${++sockets}.s`),
  connect: (socket, path) => void socket.connect(path)
})

/** Like `plain`, for a host that serves particular functions. There can be many, so their sessions yield to the node's. The
 * shared host keeps its priority, because all of its functions together get only one session's share. */
export const dedicated = (folder: SocketDirectory): Launcher => ({ ...plain(folder), lowerPriority: Autogroup.lower })
