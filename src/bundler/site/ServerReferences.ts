/** Finds the files of a site that server code may use, by a literal or a computed name. */
import { escape as escapeRegExp } from "effect/RegExp"
import * as Path from "node:path/posix"
import * as Publication from "../../contract/Publication.ts"
import * as ServerSource from "./ServerSource.ts"
import type { Files } from "./SiteReferences.ts"

/** A placeholder in a string of JavaScript, PHP, Python, Ruby or Go. */
const placeholder = /[$#]?\{[^{}\n]{0,100}\}|\$\w+|%[sdv]/g
const operand = String.raw`(?:[\w$.>-]|\([^()\n]{0,100}\)|\[[^[\]\n]{0,100}\]){1,100}`
const concatenation = new RegExp(String.raw`["'\x60]\s{0,20}([+.])\s{0,20}${operand}\s{0,20}\1\s{0,20}["'\x60]`, "g")
const joining = /\b(?:join|resolve)\(((?:[^()]|\([^()]{0,100}\)){1,500})\)/gi
const literal = /(["'`])(?=((?:(?!\1).){1,300})\1(\s*\+|\s*\.\s*\$)?)/g
const pythonImport = /^[ \t]*(?:from \.*([\w.]+) )?import ([\w.]+)/gm
const maxWildcards = 3
/** The text before a string that is a URL or a message. */
const beforeText = /\b(?:fetch|axios(?:\.\w+)?|redirect|console\.\w+|Error)\(\s*$/
/** The text before a string that a response consists of, or has in a field. */
const beforeResponse = /(?:\.json|\.send|\bResponse|\bJSON\.stringify)\(\s*(?:\{[^()]*:\s*)?$/
/** The text before a string that is the value of a variable or a constant. */
const beforeValue = /(?:[^=!<>]=|\bdefine\(\s*["']\w+["'],)[\w\s$.+/()]*$/

interface Name {
  readonly name: string
  readonly isImport?: boolean
  /** Whether it starts in a computed directory. */
  readonly hasBase?: boolean
  /** Whether a variable holds it, so that it may be the computed directory of another name. */
  readonly isAssigned?: boolean
}

/** Turns the arguments of a call such as `join(root, "data", name)` into one string. */
const joinArguments = (list: string): string => {
  const parts = list.trim().replace(/,$/, "").split(",")
  const path = parts.map((each) => /^(["'`])(.*)\1$/.exec(each.trim())?.[2] ?? "*").join("/")
  return `\`${path}\``
}

/** Lists the strings in a program that may be paths, with `*` for each computed part. */
function* namesIn(source: string): Generator<Name> {
  const text = source.replace(concatenation, "*").replace(joining, (call, list: string) => joinArguments(list) + call)
  for (const { 2: body = "", 3: continued, index } of text.matchAll(literal)) {
    const before = text.slice(Math.max(0, index - 40), index)
    if (beforeText.test(before)) continue
    if (body.startsWith("/") && beforeResponse.test(text.slice(Math.max(0, index - 200), index))) continue
    const whole = (body.replace(placeholder, "*") + (continued === undefined ? "" : "*")).replace(/\*+/g, "*")
      .replace(/^(?:sqlite3?|file):/, "")
    const name = whole.replace(/^(?:\*?\/)+|\?\w+=.*/g, "")
    if (
      !/^[\p{L}\p{M}\p{N}_ ./@*~()[\]&+,'-]+$/u.test(name) || !/\w/.test(name) ||
      name.split("*").length > maxWildcards + 1
    ) {
      continue
    }
    yield {
      name,
      isImport: /\b(?:import|require)\(\s*(?:\w+\.|\w+\s*\+\s*)?$/.test(before),
      hasBase: /^\*?\//.test(whole) || /\w\s*[+./]\s*$/.test(before),
      isAssigned: beforeValue.test(before)
    }
  }
  for (const [, from = "", module = ""] of source.matchAll(pythonImport)) {
    for (const name of [from, `${from}.${module}`]) yield { name: `${name.replaceAll(".", "/")}.py` }
  }
}

const directoriesOf = (paths: ReadonlySet<string>): ReadonlySet<string> =>
  new Set(new Set(paths.values().map((path) => Path.dirname(path))).values().flatMap(Publication.ancestorsOf))

/** Lists the files that `program` names. Its working directory is unknown, so a name may start in any directory above
 * it, or in one that a variable holds.
 * A script counts only if it is imported, because servers also name the scripts of their pages. */
export const find = ({ paths, read }: Files, program: string): ReadonlyArray<string> => {
  const home = Path.dirname(program)
  const found = new Map<string, ReadonlyArray<string>>()
  const names = [...namesIn(read(program))]
  const roots = [".", ...Publication.ancestorsOf(home)]
  const assigned = new Set(
    names.flatMap(({ isAssigned, name }) => isAssigned === true ? roots.map((root) => Path.join(root, name, ".")) : [])
  )
  const bases = assigned.size === 0 ? assigned : assigned.intersection(directoriesOf(paths))
  for (const { hasBase = false, isImport = false, name } of names) {
    // A word with a placeholder, such as `item${id}`, is rarely a path.
    if (name.includes("*") && !/[./]/.test(name)) continue
    const isLocal = isImport && name.startsWith(".")
    for (const directory of isLocal ? [home] : hasBase ? [...roots, ...bases] : roots) {
      const path = Path.join(directory, name)
      const key = `${isImport} ${path}`
      if (found.has(key)) continue
      const pattern = new RegExp(
        `^${path.split("*").map(escapeRegExp).join("[^/]*")}${isImport ? "(?:\\.\\w+)?" : ""}$`
      )
      const all = path.includes("*") ? [...paths].filter((each) => pattern.test(each)) : paths.has(path) ? [path] : []
      found.set(key, all.filter((each) => isImport || !ServerSource.isScript(each)))
    }
  }
  return [...found.values()].flat()
}
