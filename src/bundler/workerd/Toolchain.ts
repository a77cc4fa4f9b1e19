/** Installs the pinned Wrangler in the user's cache directory, and runs it without telemetry. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { stripVTControlCharacters } from "node:util"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import { cacheDirectory } from "../HashCache.ts"
import * as Packages from "../Packages.ts"

export const wranglerVersion = "4.173.1"
/** The version that this Wrangler depends on. */
export const workerdVersion = "1.20261208.1"
export const newestDate = "2026-12-08"

const binaries: ReadonlyMap<string, string> = new Map([
  ["linux-x64-glibc", "@cloudflare/workerd-linux-64"],
  ["linux-arm64-glibc", "@cloudflare/workerd-linux-arm64"],
  ["darwin-x64", "@cloudflare/workerd-darwin-64"],
  ["darwin-arm64", "@cloudflare/workerd-darwin-arm64"]
])

/** Covers a slow download, or a project's own build command. */
const timeoutMs = 20 * 60_000
const maxErrorLines = 40

const quiet = {
  WRANGLER_SEND_METRICS: "false",
  WRANGLER_SEND_ERROR_REPORTS: "false",
  // The banner checks for updates.
  WRANGLER_HIDE_BANNER: "true",
  WRANGLER_WRITE_LOGS: "false",
  DO_NOT_TRACK: "1",
  // Only function.json selects an environment.
  CLOUDFLARE_ENV: undefined
}

/** A project's build command expects the programs that npm would give it. */
const binDirectories = (directory: string): ReadonlyArray<string> =>
  [Packages.projectOf(directory), Packages.workspaceOf(directory) ?? []].flat().map((root) =>
    Path.join(root, "node_modules/.bin")
  )

/** After a failed build, Wrangler prints the error object of its child process. */
const errorObject = /^ +at .* \{\n[^]*?^ {0,2}\}$|^ +at .*/gm

/** Rejects with the end of the program's error output. */
export const run = (program: string, args: ReadonlyArray<string>, cwd: string): Promise<void> =>
  new Promise((resolve, reject) => {
    const PATH = [...binDirectories(Path.resolve(cwd)), process.env["PATH"]].join(Path.delimiter)
    const options = { cwd, env: { ...process.env, ...quiet, PATH }, timeout: timeoutMs, maxBuffer: 2 ** 26 }
    execFile(program, args, options, (error, stdout, stderr) => {
      if (error === null) return resolve()
      const lines = stripVTControlCharacters(stderr.trim() || stdout).replace(errorObject, "").split("\n").filter((
        line
      ) => line.trim() !== "")
      if (error.killed === true) lines.push(`it did not finish within ${timeoutMs / 60_000} minutes`)
      reject(new Error(lines.slice(-maxErrorLines).join("\n") || error.message))
    }).stdin?.end()
  })

interface Options {
  readonly project: string
  readonly onProgress: ((text: string) => void) | undefined
}

/** These override any of the user's settings that would change where the packages go. */
const layoutFlags = ["--install-strategy=hoisted", "--location=project", "--global=false", "--include=optional"]
const npmFlags = [...layoutFlags, "--ignore-scripts", "--no-audit", "--no-fund", "--fetch-retries=1"]

/** Installs from the registry in the project's `.npmrc`. It may hold only private packages, so the user's comes next. */
const runNpm = async (args: ReadonlyArray<string>, staged: string, { onProgress, project }: Options): Promise<void> => {
  const npm = (): Promise<void> => run("npm", ["install", ...args, `--prefix=${staged}`, ...npmFlags], staged)
  const text = TextFile.readSync(Path.join(Packages.workspaceOf(project) ?? Packages.projectOf(project), ".npmrc"))
  const lines = text?.match(/^[ \t]*(?:(?:@[\w.-]+:)?registry\s*=|\/\/).*/gm)
  if (!lines) return npm()

  const file = Path.join(staged, ".npmrc")
  Fs.writeFileSync(file, lines.join("\n"), { mode: 0o600 })
  await npm().finally(() => Fs.rmSync(file)).catch((cause: unknown) => {
    onProgress?.(`${SystemError.messageOf(cause)}\ntrying again without the project's .npmrc`)
    return npm()
  })
}

/** Returns the `node_modules` directory that holds a package. It appears only once the installation is complete. */
const install = async (name: string, version: string, options: Options): Promise<string> => {
  const directory = Path.join(cacheDirectory(), "tools", `${Path.basename(name)}-${version}`)
  const packages = Path.join(directory, "node_modules")
  const isInstalled = (): boolean => Fs.existsSync(Path.join(packages, name, "package.json"))
  if (isInstalled()) return packages
  options.onProgress?.(`installing ${name} ${version} in ${directory}; this happens only once`)
  Fs.mkdirSync(Path.dirname(directory), { recursive: true })
  const staged = Fs.mkdtempSync(`${directory}.`)
  try {
    Fs.writeFileSync(Path.join(staged, "package.json"), "{}")
    // Without --force, npm refuses the binary of another platform.
    const force = name === "wrangler" ? [] : ["--force"]
    await runNpm([`${name}@${version}`, ...force], staged, options)
    // npm skips an optional package that it fails to download.
    if (name === "wrangler") {
      await run(process.execPath, ["-e", `require("workerd"); require("esbuild").transformSync("")`], staged)
    }
    if (!isInstalled()) Fs.rmSync(directory, { recursive: true, force: true })
    Fs.renameSync(staged, directory)
  } catch (cause) {
    // Another deploy may have finished first.
    if (isInstalled()) return packages
    throw new Error(
      `npm failed to install ${name} ${version}. Check that npm is installed and can reach its registry, or copy ` +
        `${directory} from another computer with the same platform.\n${SystemError.messageOf(cause)}`,
      { cause }
    )
  } finally {
    Fs.rmSync(staged, { recursive: true, force: true })
  }
  return packages
}

export interface Toolchain {
  /** Wrangler's package directory. */
  readonly wrangler: string
  /** The workerd executable for the nodes. */
  readonly binary: string
}

export const load = async (platform: string, options: Options): Promise<Toolchain> => {
  const name = binaries.get(platform)
  if (name === undefined) {
    throw new Error(`workerd has no build for ${platform}. Use nodes that run ${[...binaries.keys()].join(", ")}`)
  }
  const packages = await install("wrangler", wranglerVersion, options)
  const owner = Fs.existsSync(Path.join(packages, name)) ? packages : await install(name, workerdVersion, options)
  return { wrangler: Path.join(packages, "wrangler"), binary: Path.join(owner, name, "bin/workerd") }
}
