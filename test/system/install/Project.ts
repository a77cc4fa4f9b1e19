/** A user project for installing the package and running its README examples.
 *
 * Commands prefer the project's own binaries, including Node.js, over the test runner's. */
import { type ChildProcess, spawn } from "node:child_process"
import * as Fs from "node:fs"
import { createRequire } from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"

/** A timeout generous enough for a heavily loaded machine. */
const hangs = 900_000

const modes = [
  // Also checks the declaration files of Shoal and Effect.
  { name: "nodenext", module: "nodenext", moduleResolution: "nodenext", skipLibCheck: false },
  { name: "bundler", module: "esnext", moduleResolution: "bundler", skipLibCheck: true }
]

export class Running {
  readonly process: ChildProcess
  readonly ended: Promise<number | null>
  output = ""

  constructor(child: ChildProcess) {
    this.process = child
    for (const stream of [child.stdout, child.stderr]) {
      stream?.setEncoding("utf8").on("data", (text: string) => (this.output += text))
    }
    this.ended = new Promise((resolve) => {
      child.once("error", (error) => {
        this.output += error.message
        resolve(null)
      })
      child.once("close", resolve)
    })
  }

  async stop(): Promise<number | null> {
    this.process.kill("SIGTERM")
    return this.ended
  }
}

export class Project {
  readonly folder: string
  readonly name: string

  constructor(folder: string) {
    this.folder = folder
    this.name = Path.basename(folder)
  }

  start(command: string, args: ReadonlyArray<string>, variables: Record<string, string> = {}): Running {
    const places = [Path.join(this.folder, "node_modules/.bin"), Path.dirname(process.execPath), process.env["PATH"]]
    const env: Record<string, string | undefined> = { ...process.env, PATH: places.join(Path.delimiter) }
    // Keep the outer npm's settings from leaking into the nested npm.
    for (const name of Object.keys(env)) if (/^npm_(?!config_cache$)/i.test(name)) delete env[name]
    // npm 12 and later reject Git URLs by default.
    return new Running(
      spawn(command, args, {
        cwd: this.folder,
        env: { ...env, npm_config_allow_git: "all", ...variables },
        stdio: ["ignore", "pipe", "pipe"]
      })
    )
  }

  /** Returns a command's output, or throws if it fails. */
  async run(command: string, args: ReadonlyArray<string>, variables: Record<string, string> = {}): Promise<string> {
    const running = this.start(command, args, variables)
    const limit = setTimeout(() => running.process.kill("SIGKILL"), hangs)
    const code = await running.ended
    clearTimeout(limit)
    if (code !== 0) throw new Error(`${command} ${args.join(" ")} exited with ${code}\n${running.output.slice(-4000)}`)
    return running.output
  }

  /** Installs `source` with the Effect version pinned by the lockfile in `lockedBy`. */
  async install(source: string, lockedBy: string): Promise<void> {
    Fs.mkdirSync(this.folder)
    for (const name of ["package.json", "package-lock.json"]) {
      Fs.copyFileSync(Path.join(lockedBy, name), Path.join(this.folder, name))
    }
    await this.run("npm", ["install", "--prefer-offline", "--no-audit", "--no-fund", source])
  }

  /** Saves the code blocks that start with `// name.ts`, making member names unique to this project. */
  writePrograms(page: string): void {
    for (
      const [, text = "", file = ""] of Fs.readFileSync(page, "utf8").matchAll(/```ts\n(\/\/ (\w+\.ts)\n.*?)```/gs)
    ) {
      Fs.writeFileSync(Path.join(this.folder, file), text.replace(/name: "(ada|embedded)"/, `name: "$1-${this.name}"`))
    }
  }

  async compile(tsc: string): Promise<void> {
    for (const { name, ...mode } of modes) {
      const project = Path.join(this.folder, `tsconfig.${name}.json`)
      const compilerOptions = {
        target: "esnext",
        lib: ["esnext", "dom", "dom.iterable"],
        types: ["node"],
        noEmit: true,
        strict: true,
        exactOptionalPropertyTypes: true,
        noUncheckedIndexedAccess: true,
        ...mode
      }
      Fs.writeFileSync(project, JSON.stringify({ compilerOptions, include: ["*.ts"] }))
      await this.run("node", [tsc, "-p", project])
    }
  }

  /** Imports a module, resolving it from this project. */
  import(specifier: string): Promise<unknown> {
    return import(pathToFileURL(createRequire(Path.join(this.folder, "program.js")).resolve(specifier)).href)
  }

  /** Imports an internal module by its path within the installed library. */
  importOwn(file: string): Promise<unknown> {
    const folder = Path.join(this.folder, "node_modules/shoal")
    const manifest: { readonly exports: { readonly ".": { readonly default: string } } } = JSON.parse(
      Fs.readFileSync(Path.join(folder, "package.json"), "utf8")
    )
    return import(pathToFileURL(Path.join(folder, Path.dirname(manifest.exports["."].default), file)).href)
  }
}
