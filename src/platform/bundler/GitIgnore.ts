/** Checks paths against `.gitignore` files. It does not need Git, or even a repository. */
import { existsSync } from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../../os/TextFile.ts"

interface Rule {
  readonly matches: (path: string) => boolean
  readonly ignores: boolean
}

// Wildcards in globs do not match a leading dot, but in Git they do.
const visible = (text: string): string => text.replaceAll(".", "\u00b7")

const rulesIn = (folder: string): ReadonlyArray<Rule> =>
  (TextFile.readSync(Path.join(folder, ".gitignore")) ?? "").split("\n").map((line) => line.trim())
    .filter((line) => !/^(?:#|$)/.test(line)).map((line) => {
      const pattern = line.replace(/^!|\/$/g, "")
      const glob = visible(pattern.includes("/") ? pattern.replace(/^\//, "") : `**/${pattern}`)
      // Globs are slow, so test the longest literal part first.
      const [literal = ""] = pattern.split(/\[.*\]|\{.*\}|[*?/\\]/).sort((a, b) => b.length - a.length)
      const matches = (path: string): boolean =>
        path.includes(literal) &&
        Path.posix.matchesGlob(visible(Path.relative(folder, path).replaceAll(Path.sep, "/")), glob)
      return { matches, ignores: !line.startsWith("!") }
    })

/** Returns a function that finds the outermost ignored path that is or contains `path`, below `root`. */
export const make = (): (path: string, root?: string) => string | undefined => {
  const rules = new Map<string, ReadonlyArray<Rule>>()
  const found = new Map<string, string | undefined>()
  const rulesFor = (folder: string): ReadonlyArray<Rule> => {
    const all = rules.get(folder) ?? [...isTop(folder) ? [] : rulesFor(Path.dirname(folder)), ...rulesIn(folder)]
    rules.set(folder, all)
    return all
  }
  const find = (path: string, root?: string): string | undefined => {
    if (found.has(path) || path === root || isTop(path)) return found.get(path)
    const folder = Path.dirname(path)
    const isMatch = () => rulesFor(folder).findLast(({ matches }) => matches(path))?.ignores === true
    return found.set(path, find(folder, root) ?? (isMatch() ? path : undefined)).get(path)
  }
  return find
}

const isTop = (path: string): boolean => Path.dirname(path) === path || existsSync(Path.join(path, ".git"))

export const isIgnored = (path: string): boolean => make()(path) !== undefined
