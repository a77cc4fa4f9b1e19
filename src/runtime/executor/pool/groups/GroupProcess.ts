/** Runs a group in a process of its own, on a node without isolation. */
import { type ChildProcess, spawn } from "node:child_process"
import { rm } from "node:fs/promises"
import process from "node:process"
import type * as Executor from "../../../../contract/protocol/Executor.ts"
import type * as Control from "../../channel/Control.ts"
import * as GroupControl from "../../channel/GroupControl.ts"
import * as Autogroup from "../../host/Autogroup.ts"
import * as ProcessGroup from "../../process/ProcessGroup.ts"
import * as HandlerProcess from "../../sandbox/HandlerProcess.ts"
import * as Launcher from "../Launcher.ts"
import type { SocketDirectory } from "../SocketDirectory.ts"

export const make = (folder: SocketDirectory, memoryMb: number, boot: Control.Boot): Launcher.Launcher => {
  const plain = Launcher.plain(folder)
  const path = plain.socketPath()
  let child: ChildProcess | undefined
  let supervisor: HandlerProcess.HandlerProcess | undefined
  const kill = async (): Promise<void> => void (child?.pid !== undefined && ProcessGroup.signal(child.pid, "SIGKILL"))
  return {
    ...plain,
    socketPath: () => path,
    close: () => kill().then(() => rm(GroupControl.markerOf(path), { force: true })),
    get monitor() {
      return supervisor?.monitor
    },
    launch: ({ flags }, env, onMessage) => {
      const args = HandlerProcess.argumentsOf(flags, memoryMb, { ...boot, path })
      child = spawn(process.execPath, args, { env: { ...env }, stdio: [...HandlerProcess.stdio], detached: true })
      if (child.pid === undefined) return { child, send: () => {} }
      supervisor = new HandlerProcess.HandlerProcess(
        { findCommand: async () => child?.pid, kill },
        child,
        onMessage,
        true
      )
      return { child, drain: supervisor.drain, send: supervisor.send }
    },
    lowerPriority: (leader, nice, warn) => {
      Autogroup.lower(leader, nice, warn)
      supervisor?.lowerPriority(nice, warn)
    },
    explainExit: (): Partial<Executor.ExitReason> => supervisor?.explainExit() ?? {}
  }
}
