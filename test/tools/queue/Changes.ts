/** Finds the tasks that a change can affect. Vitest's own `--changed` misses the programs that are started from
 * `new URL(…)`, and knows nothing of the other commands. */
import { execFileSync, spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Source from "../../../src/build/Source.ts"
import type { Task } from "./Task.ts"

const git = (cwd: string, args: ReadonlyArray<string>, env = process.env): string =>
  execFileSync("git", args, { cwd, env, encoding: "utf8", maxBuffer: 64 << 20 })

/** Stores the working tree in Git, including uncommitted files, and returns its ID. Leaves the index alone. */
export const snapshot = (root: string): string => {
  using folder = Fs.mkdtempDisposableSync(Path.join(Os.tmpdir(), "shoal-index-"))
  const env = { ...process.env, GIT_INDEX_FILE: Path.join(folder.path, "index") }
  git(root, ["read-tree", "HEAD"], env)
  git(root, ["add", "--all"], env)
  return git(root, ["write-tree"], env).trim()
}

/** Lists the files that differ from a commit or a tree, or returns undefined if Git does not have it. */
export const since = (root: string, base: string): ReadonlyArray<string> | undefined => {
  if (spawnSync("git", ["rev-parse", "--verify", `${base}^{tree}`], { cwd: root }).status !== 0) return undefined
  return git(root, ["diff", "--name-only", "--no-renames", "-z", base, snapshot(root), "--"]).split("\0").slice(0, -1)
}

/** Stands for every page, in the imports of a test that mentions one. */
const manual = "docs/"

const isPage = (file: string): boolean => /^(?:docs\/|[^/]+\.md$)/.test(file)

/** Only the static checks and `npm test` read these, unless a test imports them. */
const isInert = (file: string): boolean =>
  /^(?:test\/bench\/|test\/costs\.json$|\.github\/|\.knip\.json$|\.oxlintrc\.json$)|\.(?:test|trial)\.ts$/.test(file)

/** These build the package or run the tests. */
const isTool = (file: string): boolean => /^(?:test\/tools\/|src\/build\/(?!docs\/))/.test(file) && !isInert(file)

/** The modules through which a test starts the CLI. */
const launchers = ["test/tools/Command.ts", "test/tools/Installed.ts"]

const readImports = (root: string, file: string): ReadonlyArray<string> => {
  const path = Path.join(root, file)
  if (!file.endsWith(".ts") || !Fs.existsSync(path)) return []

  const text = Fs.readFileSync(path, "utf8")
  // Types have no effect at run time.
  const specifiers = Source.parse(text.replace(/^import type [^"]*"[^"]*"$/gm, "")).imports
    .map(({ specifier }) => specifier)
  const imports = specifiers.flatMap((specifier) => {
    if (specifier.startsWith(".")) return [Path.join(file, "..", specifier)]
    if (!/^shoal(?:\/|$)/.test(specifier)) return []
    const { exports } = JSON.parse(Fs.readFileSync(Path.join(root, "package.json"), "utf8"))
    return [Path.normalize(exports[specifier.replace("shoal", ".")] ?? exports["."])]
  })
  if (!file.startsWith("test/")) return imports

  // Tests also name programs by a path, either beside themselves or from the root.
  const named = [...text.matchAll(/"([\w./-]+\.ts)"/g)]
    .filter(({ index }) => !text.endsWith("from ", index))
    .flatMap(([, name = ""]) => [Path.join(file, "..", name), name])
    .filter((name) => Fs.existsSync(Path.join(root, name)))
  return [...imports, ...named, ...text.includes(".md") ? [manual] : []]
}

export interface Impact {
  readonly tasks: ReadonlyArray<Task>
  /** A file that any test may depend on, so that all of them are affected. */
  readonly global?: string
}

/** A system test depends on the whole package, and is selected only by changes to its own code and pages. */
export const impactOf = (root: string, changed: ReadonlyArray<string>, tasks: ReadonlyArray<Task>): Impact => {
  const imports = new Map<string, ReadonlyArray<string>>()
  const reachedBy = (entry: string): ReadonlySet<string> => {
    const reached = new Set([entry])
    for (const file of reached) {
      const direct = imports.get(file) ?? readImports(root, file)
      imports.set(file, direct)
      for (const imported of direct) reached.add(imported)
    }
    return reached
  }

  const affected = tasks.filter((task) => {
    const entry = task.file ?? task.entry
    if (entry === undefined) return false

    const reached = reachedBy(entry)
    return changed.some((file) => {
      if (isPage(file)) return reached.has(manual)
      if (!file.startsWith("src/")) return reached.has(file)
      return !entry.startsWith("test/system/") && (reached.has(file) || launchers.some((each) => reached.has(each)))
    })
  })

  // No import leads to a fixture or a lockfile, so its readers are unknown.
  const isTraced = (file: string): boolean =>
    isPage(file) || isInert(file) || (file.endsWith(".ts") && (file.startsWith("src/") || imports.has(file)))
  const global = changed.find((file) => isTool(file) || !isTraced(file))
  return global === undefined ? { tasks: affected } : { tasks, global }
}
