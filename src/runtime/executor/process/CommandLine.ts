/** Prepares a command to run in a copy of a version's files, in the environment that npm would give it.
 *
 * `PATH` leads to small shell scripts that stand in for `node` and the package managers. The one for `node` adds its
 * flags at the last moment, so they survive a script that sets `NODE_OPTIONS`. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Scripts from "../../../contract/Scripts.ts"
import * as EntryPoint from "../../../os/EntryPoint.ts"
import * as MemoryWatch from "../host/MemoryWatch.ts"
import * as LaunchFile from "./LaunchFile.ts"
import * as ScriptRunner from "./ScriptRunner.ts"

type Environment = Readonly<Record<string, string>>

export interface Options {
  /** A writable copy of the version's files, from `WorkDirectories`. */
  readonly root: string
  /** A shell command line, or a program and its arguments, which are passed on unchanged. */
  readonly command: string | ReadonlyArray<string>
  /** The version's variables and secrets. */
  readonly env: Environment
  readonly memoryMb: number
}

export interface Prepared {
  /** The program and its arguments. */
  readonly args: ReadonlyArray<string>
  readonly cwd: string
  readonly env: Environment
}

const preload = new URL("../PreloadMain.ts", import.meta.url)
const scriptMain = new URL("../ScriptMain.ts", import.meta.url)

export const nodeFlags = (memoryMb: number): ReadonlyArray<string> => [
  // Without this flag, the warning would be logged as an error on every start. Its advice is also misleading, because
  // it names a temporary copy of package.json.
  "--disable-warning=MODULE_TYPELESS_PACKAGE_JSON",
  `--max-old-space-size=${memoryMb + MemoryWatch.heapSlack / 2 ** 20}`,
  // V8's default young generation size depends on the machine, and can exceed a small memory limit.
  `--max-semi-space-size=${memoryMb < 512 ? 16 : 64}`
]

/** Returns the home directory of the node's user, or `fallback` if that user has none. */
export const homeOr = (fallback: string): string => {
  try {
    return Fs.realpathSync(Os.homedir())
  } catch {
    return fallback
  }
}

/** Treats a project's missing env file as empty, because such a file usually exists only on a developer's machine. */
const optionalEnvFiles = `for word; do
  shift
  case $word in
    --env-file=[!/]*) [ -e "\${word#*=}" ] || word=--env-file-if-exists=\${word#*=} ;;
    --env-file) case $1 in [!/]*) [ -e "$1" ] || word=--env-file-if-exists ;; esac ;;
  esac
  set -- "$@" "$word"
done
`

const writeStandIns = ({ memoryMb, root }: Options, nodePath: string): string => {
  const directory = Path.join(root, ".shoal-bin")
  const { quote } = Scripts
  const resolver = [process.execPath, EntryPoint.path(scriptMain), root, nodePath].map(quote).join(" ")
  const resolve = `program=$(NODE_OPTIONS= ${resolver} "\${0##*/}" "$@") || exit; eval "$program"; exit`
  const flags = quote([...nodeFlags(memoryMb), `--import=${EntryPoint.url(preload).href}`].join(" "))
  Fs.rmSync(directory, { recursive: true, force: true })
  Fs.mkdirSync(directory)
  const write = (name: string, text: string): void =>
    Fs.writeFileSync(Path.join(directory, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  for (const name of [...Scripts.packageManagers, ...Scripts.replacedTools]) write(name, resolve)
  write(
    "node",
    `case $1 in --run | --run=*) ${resolve} ;; esac\n` +
      `case $NODE_OPTIONS in *${flags}*) ;; *) export NODE_OPTIONS=${flags}" $NODE_OPTIONS" ;; esac\n` +
      `${optionalEnvFiles}exec ${quote(process.execPath)} "$@"`
  )
  return directory
}

/** Procfiles are written for Bash. With `xpg_echo`, its `echo` interprets escapes as that of `sh` does. */
const shell = (): ReadonlyArray<string> =>
  Fs.existsSync("/bin/bash") ? ["/bin/bash", "--norc", "-O", "xpg_echo"] : ["/bin/sh"]

/** `sh` lets a line assign `UID` and `EUID`, but Bash does only if it inherits them. */
const assignedIds = (line: string): Record<string, string> =>
  Object.fromEntries((line.match(/\bE?UID(?==)/g) ?? []).map((name) => [name, String(process.getuid?.() ?? 0)]))

/** Returns the arguments, directory and complete environment for `Supervised`. Writes a few files to `root`. */
export const prepare = (options: Options): Prepared => {
  const { command, env, root } = options
  const launch = LaunchFile.read(root)
  const cwd = Path.resolve(root, launch.cwd ?? "")
  const nodePath = env["PATH"] ?? process.env["PATH"] ?? "/usr/local/bin:/usr/bin:/bin"
  const standIns = writeStandIns(options, nodePath)
  const bins = [...ScriptRunner.binDirectories(root, cwd), ...(launch.path ?? []).map((path) => Path.join(root, path))]
  const args = typeof command === "string"
    ? [...shell(), "-c", ScriptRunner.programForLine(command, { root, cwd, depth: 0 })]
    : ["/bin/sh", "-c", "exec \"$@\"", "sh", ...command]
  return {
    args,
    cwd,
    env: {
      HOME: homeOr(root),
      PYTHONUNBUFFERED: "1",
      NODE: process.execPath,
      npm_node_execpath: process.execPath,
      npm_execpath: Path.join(standIns, "npm"),
      ...typeof command === "string" && assignedIds(args.join(" ")),
      ...env,
      PATH: [...bins, standIns, nodePath].join(":"),
      SHOAL_APP_ROOT: root
    }
  }
}
