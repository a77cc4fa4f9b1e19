/** The modules, files and globals of one bundled instance. On a node, its thread or process would hold them. */
import * as Module from "node:module"
import * as Path from "node:path"
import { pathToFileURL } from "node:url"
import * as Launch from "../../../contract/Launch.ts"
import type { Files } from "../../../platform/declaration/BuildReport.ts"
import * as LaunchFile from "../../../runtime/executor/process/LaunchFile.ts"
import * as ModuleHooks from "../../../runtime/executor/process/ModuleHooks.ts"
import { addLinks } from "../../../runtime/executor/process/WorkDirectories.ts"
import * as StackTraces from "../../../runtime/executor/StackTraces.ts"
import { Workspace } from "./Workspace.ts"

/** A named import of `env` would otherwise get the test's variables. */
const processModule = `export * from "node:process"; export default process; export const env = process.env`

export const unsupported = (setting: string): Error =>
  new StackTraces.UsageError(
    `TestFunctions does not support ${setting}. Pass its code in the option "handlers", or test it with \`shoal dev\``
  )

const toSource = (frame: string): string =>
  frame.replace(/([^\s(]+):(\d+):(\d+)/, (position, file: string, line: string, column: string) => {
    const origin: Partial<Module.SourceOrigin> = Module.findSourceMap(file)?.findOrigin(Number(line), Number(column)) ??
      {}
    return origin.fileName === undefined ? position : `${origin.fileName}:${origin.lineNumber}:${origin.columnNumber}`
  })

export class Realm {
  /** The globals that the instance has added. */
  readonly globals: Map<PropertyKey, unknown> = new Map()
  readonly #workspace = new Workspace()
  readonly #rootUrl = `${pathToFileURL(this.#workspace.root).href}/`
  readonly #cleanups: Array<() => void> = []
  cwd: string = this.#workspace.root

  /** Call it in the instance's scope. */
  async load({ entry, files }: Files): Promise<{ readonly module: unknown; readonly path: string }> {
    this.#workspace.add(files)
    const path = entry === Launch.fileName ? this.#prepareApp() : this.#prepareHandler(entry)

    const hooks = Module.registerHooks({
      resolve: (specifier, context, next) => {
        const isOwn = /^(?:node:)?process$/.test(specifier) && context.parentURL?.startsWith(this.#rootUrl) === true
        if (!isOwn || ![...context.conditions].includes("import")) return next(specifier, context)
        return { url: `data:text/javascript,${encodeURIComponent(processModule)}#${this.#rootUrl}`, shortCircuit: true }
      }
    })
    this.onClose(() => hooks.deregister())
    return { path, module: await this.#workspace.import(pathToFileURL(path).href) }
  }

  /** Names the source files in a stack trace, as a node's log does. */
  formatStack(error: Error, frames: ReadonlyArray<NodeJS.CallSite>): string {
    // Node.js has the source maps of an app's compiled modules, and `tidy` reads that of a bundle.
    const lines = frames.map(String).map((frame) => `\n    at ${StackTraces.isFollowing() ? frame : toSource(frame)}`)
    return StackTraces.tidy(Error.prototype.toString.call(error) + lines.join(""))
      .replaceAll(this.#rootUrl, "").replaceAll(this.#workspace.root + Path.sep, "")
  }

  onClose(cleanup: () => void): void {
    this.#cleanups.push(cleanup)
  }

  close(): void {
    for (const cleanup of this.#cleanups.splice(0)) cleanup()
    this.#workspace.remove()
  }

  #prepareHandler(entry: string): string {
    const path = Path.join(this.#workspace.root, entry)
    const exports = {}
    const require = Module.createRequire(path)
    const commonJs = { __dirname: Path.dirname(path), __filename: path, exports, module: { exports }, require }
    for (const [name, value] of Object.entries(commonJs)) this.globals.set(name, value)
    StackTraces.follow(path)
    return path
  }

  #prepareApp(): string {
    const { root } = this.#workspace
    const launch = LaunchFile.read(root)
    if (launch.entry === undefined) throw unsupported("an app that starts with another program than `node FILE`")

    addLinks(root)
    this.cwd = Path.join(root, launch.cwd ?? "")
    const hooks = ModuleHooks.install(root, launch)
    this.onClose(() => hooks?.deregister())
    return Path.join(root, launch.entry)
  }
}
