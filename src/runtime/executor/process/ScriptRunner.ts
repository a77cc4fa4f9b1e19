/** Turns a package manager command into a shell program that runs the same scripts. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Scripts from "../../../contract/Scripts.ts"

const orElse = <A>(read: () => A, missing: A): A => {
  try {
    return read()
  } catch {
    return missing
  }
}

/** If `root` is the upper layer of an overlay, a symlink at this path leads to the app's unchanged files. Only the
 * supervisor needs it, because a sandbox sees the layers merged. */
export const lowerLayer = (root: string): string => `${root}.lower`

const layersOf = (root: string, path: string): ReadonlyArray<string> =>
  `${path}/`.startsWith(`${root}/`) ? [path, lowerLayer(root) + path.slice(root.length)] : []

/** Hides everything outside `root`, so that an app never picks up the machine's own packages. */
export const filesIn = (root: string): Scripts.Files => ({
  read: (path) =>
    layersOf(root, path).values().map((each) =>
      orElse(() => new TextDecoder().decode(Fs.readFileSync(each)), undefined)
    ).find((text) => text !== undefined),
  list: (path) => [...new Set(layersOf(root, path).flatMap((each) => orElse(() => Fs.readdirSync(each), [])))]
})

/** Lists the directories that npm adds to `PATH`. */
export const binDirectories = (root: string, cwd: string): ReadonlyArray<string> =>
  Scripts.ancestors(cwd).filter((directory) => `${directory}/`.startsWith(`${root}/`))
    .map((directory) => Path.join(directory, "node_modules/.bin"))

export interface Place {
  readonly root: string
  readonly cwd: string
  /** The number of enclosing scripts. */
  readonly depth: number
}

const fail = (message: string): string => `echo ${Scripts.quote(`shoal: ${message}`)} >&2; exit 1`

/** Returns undefined if the command must run as it is. */
export const programFor = (words: ReadonlyArray<string>, { cwd, depth, root }: Place): string | undefined => {
  const resolution = Scripts.resolve(words, cwd, filesIn(root))
  if (resolution === undefined) return undefined
  if ("error" in resolution) return fail(resolution.error)
  if (depth > Scripts.maxDepth) return fail("the scripts in package.json run each other in a loop")
  const { quote } = Scripts
  return resolution.steps.map(({ cwd, line, variables }, at, steps) => {
    const exports = Object.entries({ ...variables, SHOAL_SCRIPT_DEPTH: String(depth + 1) })
      .map(([name, value]) => quote(`${name}=${value}`)).join(" ")
    const program = `cd ${quote(cwd)} && export PATH=${quote(binDirectories(root, cwd).join(":"))}:"$PATH" ` +
      `&& export ${exports} && exec /bin/sh -c ${quote(line)}`
    return at === steps.length - 1 ? program : `(${program})`
  }).join(" && ")
}

/** Resolves a line that is only a package manager command in advance, which saves starting `ScriptMain`. */
export const programForLine = (line: string, place: Place): string =>
  (/^[\w @:=./-]+$/.test(line) ? programFor(line.trim().split(/ +/), place) : undefined) ?? line
