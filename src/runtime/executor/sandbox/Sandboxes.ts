/** Creates the sandboxes in which `ExecutorPool` runs functions. Only a node with isolation loads this directory. */
import process from "node:process"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type { Isolation } from "../../../contract/protocol/Isolation.ts"
import * as Launcher from "../pool/Launcher.ts"
import type { SocketDirectory } from "../pool/SocketDirectory.ts"
import * as Bubblewrap from "./Bubblewrap.ts"
import * as HandlerSandbox from "./HandlerSandbox.ts"
import { type Profile, Sandbox } from "./Sandbox.ts"
import * as Sockets from "./Sockets.ts"
import * as SystemMounts from "./SystemMounts.ts"

/** Rejects with the cause and the remedy if this machine cannot isolate functions. */
export const open = async (isolation: Isolation): Promise<Sandboxes> => new Sandboxes(await Bubblewrap.probe(isolation))

export class Sandboxes {
  readonly profile: Profile
  readonly #system = SystemMounts.paths()

  constructor(profile: Profile) {
    this.profile = profile
  }

  hasGrant(name: string): boolean {
    return HandlerSandbox.hasGrant(this.profile, name)
  }

  fitsSpare(spec: Executor.StartSpec): boolean {
    return HandlerSandbox.fitsSpare(this.profile, spec)
  }

  /** Returns the host's path for a path in a function's sandbox, or undefined if the host shares nothing there. */
  locate(name: string, path: string): string | undefined {
    const grant = this.profile.grants.find((each) => each.function === name && SystemMounts.contains(each.path, path))
    if (grant !== undefined) return grant.source + path.slice(grant.path.length)
    return this.#system.some((each) => SystemMounts.contains(each, path)) ? path : undefined
  }

  /** Like `NodeCheck.environment`. The variables can load code, so the check needs a sandbox too. */
  async checkEnvironment(name: string, env: Launcher.Environment): Promise<string | undefined> {
    const output = await Bubblewrap.attempt(new Sandbox(this.profile, name), [process.execPath, "--eval", "0"], env)
    return output?.replace(/^\S*node\S*: /, "")
  }

  /** Returns a sandbox without any function's files or grants. */
  empty(): Sandbox {
    return new Sandbox(this.profile)
  }

  handler(folder: SocketDirectory, options: HandlerSandbox.Options): Launcher.Launcher {
    return new HandlerSandbox.HandlerSandbox(this.profile, folder, options)
  }

  /** The supervisor runs no user code, so it stays outside and creates a sandbox for each app. */
  supervisor(folder: SocketDirectory): Launcher.Launcher {
    return {
      ...Launcher.plain(folder, [JSON.stringify(this.profile)]),
      socketPath: () => Sockets.makePath(folder),
      connect: Sockets.connect
    }
  }
}
