/** The sandbox of one app instance or task. Its supervisor stays outside, where the app cannot affect it.
 *
 * It stands in for `WorkDirectories`, and mounts the app's files at the path that `take` returns. With an overlay, nothing
 * is copied: on the host, that path holds only the files that the instance adds or changes. */
import type { ChildProcess } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Launch from "../../../contract/Launch.ts"
import * as CommandLine from "../process/CommandLine.ts"
import * as ScriptRunner from "../process/ScriptRunner.ts"
import * as WorkDirectories from "../process/WorkDirectories.ts"
import { type Command, type Profile, Sandbox } from "./Sandbox.ts"
import * as Sockets from "./Sockets.ts"

export class AppSandbox {
  readonly #profile: Profile
  readonly #copies: WorkDirectories.WorkDirectories
  readonly #sockets: string | undefined
  #sandbox: Sandbox | undefined
  #isCopy = false

  /** `sockets` is a directory for this instance's sockets alone. */
  constructor(profile: Profile, copies: WorkDirectories.WorkDirectories, sockets?: string) {
    this.#profile = profile
    this.#copies = copies
    this.#sockets = sockets
  }

  get isOutOfMemory(): boolean {
    return this.#sandbox?.isOutOfMemory === true
  }

  get cgroup(): string | undefined {
    return this.#sandbox?.cgroup
  }

  async take(source: string, name: string): Promise<string> {
    try {
      const sandbox = this.#sandbox = new Sandbox(this.#profile, name)
      // An overlay keeps a file's mode, so the app could not write a file that is read-only in the cache.
      this.#isCopy = !this.#profile.hasOverlay || (Fs.statSync(Path.join(source, Launch.fileName)).mode & 0o200) === 0
      const root = this.#isCopy ? await this.#copies.take(source, name) : overlay(sandbox, source)
      if (this.#isCopy) sandbox.share([root])
      if (this.#sockets !== undefined) sandbox.share([this.#sockets])
      return root
    } catch (error) {
      await this.#close()
      throw error
    }
  }

  share(directories: ReadonlyArray<string>): void {
    this.#sandbox?.share(directories)
  }

  link(target: string, path: string): void {
    this.#sandbox?.link(target, path)
  }

  get temporary(): string | undefined {
    return this.#sandbox?.temporary
  }

  prepare(source: string, name: string): void {
    if (this.#isCopy) this.#copies.prepare(source, name)
  }

  spawn(command: Command): ChildProcess {
    if (this.#sandbox === undefined) throw new Error("the sandbox has no files")
    const { HOME, PATH } = command.env
    // The node's home directory is not visible, and neither is a link to Node.js in a directory of the node's PATH.
    const home = HOME === undefined || HOME === CommandLine.homeOr("") ? "/tmp" : HOME
    const env = { ...command.env, HOME: home, PATH: `${PATH}:${Path.dirname(process.execPath)}` }
    return this.#sandbox.spawn({ ...command, env })
  }

  async kill(): Promise<void> {
    await this.#sandbox?.kill()
  }

  async release(root: string): Promise<void> {
    await this.#close()
    if (this.#isCopy) await this.#copies.release(root)
  }

  async #close(): Promise<void> {
    await this.#sandbox?.close()
    if (this.#sockets !== undefined) await Sockets.remove(this.#sockets)
  }
}

const overlay = (sandbox: Sandbox, source: string): string => {
  const root = sandbox.makeDirectory("app")
  Fs.copyFileSync(Path.join(source, Launch.fileName), Path.join(root, Launch.fileName))
  Fs.symlinkSync(source, ScriptRunner.lowerLayer(root))
  WorkDirectories.addLinks(root)
  sandbox.mounts.push("--overlay-src", source, "--overlay", root, sandbox.makeDirectory("work"), root)
  return root
}
