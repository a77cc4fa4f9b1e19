/** Checks paths against the files in the format of `.gitignore`. It does not need Git, or even a repository. */
import ignore from "ignore"
import { existsSync } from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../os/text/TextFile.ts"
import * as FileTree from "./FileTree.ts"

/** Whether one file's rules ignore a path or exempt it. Undefined if none of them matches. */
type Rules = (path: string) => boolean | undefined

/** Git would take indentation and braces literally, but existing projects have their build directory chosen by them. */
const loosen = (line: string): ReadonlyArray<string> => {
  const rule = line.trim().replace(/\\$/, "\\ ").replace(/^\.\//, "/")
  const [, start, choices, end] = /^([^{]*)\{([^{},]*,[^{}]*)\}(.*)$/.exec(rule) ?? []
  return choices?.split(",").map((choice) => `${start}${choice}${end}`) ?? [rule]
}

/** Whether a line ignores a path by itself. */
const ignoresAlone = (line: string, name: string): boolean =>
  !name.startsWith("../") && ignore({ ignorecase: false, allowRelativePaths: true }).add(line).ignores(name)

const rulesIn = (folder: string, fileName: string, spared: ReadonlyArray<string>): ReadonlyArray<Rules> => {
  const file = Path.join(folder, fileName)
  if (!FileTree.isFile(file)) return []

  // A comment in another encoding must not void the rules.
  const text = TextFile.decodeLossy(FileTree.read(file))
  const ignorecase = fileName !== ".gitignore"
  const names = spared.map((path) => FileTree.relativeTo(folder, path).normalize())
  const lines = text.normalize().split(/[\r\n]/).flatMap(loosen)
  const rules = ignore({ ignorecase }).add(lines.filter((line) => !names.some((name) => ignoresAlone(line, name))))
  const byDepth = new Map<number, typeof rules>()
  return [(path) => {
    const name = FileTree.relativeTo(folder, path).normalize()
    // The caller has decided the directories above, which another file may have exempted.
    const depth = name.split("/").length - 1
    const own = byDepth.get(depth) ?? ignore({ ignorecase, allowRelativePaths: true }).add(rules)
      .add(Array.from({ length: depth }, (_, at) => `!/${"*/".repeat(at + 1)}`))
    byDepth.set(depth, own)

    const { ignored, unignored } = own.test(FileTree.isDirectory(path) ? `${name}/` : name)
    return ignored || unignored ? ignored : undefined
  }]
}

/** Returns a function that finds the outermost ignored path that is or contains `path`, below `root`. No file above
 * `top` is read, and no rule that would ignore one of the `spared` files applies at all. */
export const make = (
  fileName = ".gitignore",
  top?: string,
  spared: ReadonlyArray<string> = []
): (path: string, root?: string) => string | undefined => {
  const isTop = (path: string): boolean =>
    path === top || Path.dirname(path) === path || existsSync(Path.join(path, ".git"))
  const rules = new Map<string, ReadonlyArray<Rules>>()
  const found = new Map<string, string | undefined>()
  const rulesFor = (folder: string): ReadonlyArray<Rules> => {
    const all = rules.get(folder) ??
      [...isTop(folder) ? [] : rulesFor(Path.dirname(folder)), ...rulesIn(folder, fileName, spared)]
    rules.set(folder, all)
    return all
  }
  const find = (path: string, root?: string): string | undefined => {
    const folder = Path.dirname(path)
    if (found.has(path) || path === root || rulesFor(folder).length === 0 || isTop(path)) return found.get(path)
    const isMatch = () => rulesFor(folder).flatMap((test) => test(path) ?? []).at(-1) === true
    return found.set(path, find(folder, root) ?? (isMatch() ? path : undefined)).get(path)
  }
  return find
}

export const isIgnored = (path: string): boolean => make()(path) !== undefined
