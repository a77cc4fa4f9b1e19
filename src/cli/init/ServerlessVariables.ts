/** Resolves the variables of the Serverless Framework, such as `${self:custom.table}`. */
import { escape as escapeRegExp } from "effect/RegExp"
import * as Path from "node:path"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"

const maxDepth = 16
const maxSteps = 200_000
/** Matches a variable that contains no other. */
const innermost = /\$\{([^{}]*)\}/

export interface Options {
  readonly stage: string
  /** Whether `--stage` would name it. Otherwise, the fallback in `${opt:stage, 'dev'}` counts. */
  readonly isGiven: boolean
  /** Other files often hold credentials, so only `all` reads them. `defaults` takes the default of a variable in the
   * user's shell. */
  readonly mode: "all" | "defaults" | "own"
  /** Receives the address of each setting that a variable refers to. */
  readonly onUse?: (keys: ReadonlyArray<string>) => void
  /** Receives the names that could take the place of the stage, in a table or in the name of a file. */
  readonly onStages?: (names: ReadonlyArray<string>) => void
}

export const isResolved = (value: unknown): boolean => !JSON.stringify(value ?? null).includes("${")

/** Replaces the variables whose values are in the project, and leaves the others as they are. */
export const make = (draft: Draft, root: Config.Table, { isGiven, mode, onStages, onUse, stage }: Options) => {
  const readsFiles = mode === "all"
  let steps = 0
  const files = new Map<string, unknown>()
  const keysOf = (address: string): ReadonlyArray<string> => address.split(".").filter((key) => key !== "")
  /** Reports the names that differ from `name` only where it has the stage. */
  const offer = (name: string, list: () => ReadonlyArray<string>): void => {
    if (onStages === undefined || !name.includes(stage)) return
    const pattern = new RegExp(`^${name.split(stage).map((part) => escapeRegExp(part)).join("([\\w-]+)")}$`)
    onStages(list().flatMap((each) => pattern.exec(each)?.[1] ?? []))
  }
  const descend = (value: unknown, keys: ReadonlyArray<string>, depth: number): unknown =>
    keys.reduce((outer, key, at) => {
      const inner = typeof outer === "string" ? expand(outer, depth) : outer
      const leadsOn = (each: string): boolean => Config.at(inner, each, ...keys.slice(at + 1)) !== undefined
      offer(key, () => Object.keys(Config.table(inner)).filter(leadsOn))
      return Config.at(inner, key)
    }, value)
  const lookUpOwn = (keys: ReadonlyArray<string>, depth: number): unknown => {
    const value = descend(root, keys, depth)
    if (value !== undefined && keys.length > 0) onUse?.(keys)
    return value
  }
  const lookUpFile = (name: string, address: string, depth: number): unknown => {
    const path = Path.posix.normalize(name)
    offer(path, () => draft.glob(path.replaceAll(stage, "*")))
    if (!draft.hasFile(path)) return undefined
    if (!files.has(path)) files.set(path, Config.parse(Path.resolve(draft.directory, path)))
    return descend(files.get(path), keysOf(address), depth)
  }
  const lookUp = (reference: string, depth: number): unknown => {
    const [, single, double, plain] = /^(?:'(.*)'|"(.*)"|(0|[1-9]\d*|true|false))$/s.exec(reference) ?? []
    if ((single ?? double ?? plain) !== undefined) return single ?? double ?? JSON.parse(plain ?? "")
    if (/^(?:sls:|self:provider\.)stage$/.test(reference) || (isGiven && reference === "opt:stage")) return stage
    if (/^(?:aws:|self:provider\.)region$/.test(reference)) return Config.at(root, "provider", "region") ?? "us-east-1"
    if (reference.startsWith("self:")) return lookUpOwn(keysOf(reference.slice(5)), depth)
    if (reference.startsWith("param:")) {
      return [stage, "default"].values().flatMap((each) => [["stages", each, "params"], ["params", each]])
        .map((keys) => lookUpOwn([...keys, reference.slice(6)], depth)).find((value) => value !== undefined)
    }
    const [, truth, falsity] = /^strToBool\(\s*["']?(?:(true|1)|(false|0))["']?\s*\)$/i.exec(reference) ?? []
    if ((truth ?? falsity) !== undefined) return truth !== undefined
    const [, name, address = ""] = /^file\(\s*(.+\.(?:ya?ml|json))\s*\)(?::(.*))?$/.exec(reference) ?? []
    return name === undefined || !readsFiles ? undefined : lookUpFile(name, address, depth)
  }
  /** A default stands in for an option, but not for a value that the project keeps elsewhere. */
  const evaluate = (expression: string, depth: number): unknown => {
    for (const reference of expression.match(/(?:'[^']*'|"[^"]*"|[^,])+/g)?.map((each) => each.trim()) ?? []) {
      const value = resolve(lookUp(reference, depth), depth)
      if (value !== undefined) return value
      const hasDefault = /^(?:opt|self|param):/.test(reference) || (mode !== "own" && reference.startsWith("env:")) ||
        (readsFiles && reference.startsWith("file("))
      if (!hasDefault) return undefined
    }
    return expression === "opt:stage" ? stage : undefined
  }
  const expand = (text: string, depth: number): unknown => {
    const match = depth < maxDepth && ++steps < maxSteps && text.length < 65_536 ? innermost.exec(text) : null
    const value = match === null ? undefined : evaluate(match[1] ?? "", depth + 1)
    if (match === null || value === undefined) return text
    if (match[0] === text) return value
    const part = Config.text(value)
    return part === undefined || part.includes("${") ? text : expand(text.replace(innermost, () => part), depth)
  }
  const resolve = (value: unknown, depth = 0): unknown => {
    if (typeof value === "string") return expand(value, depth)
    if (typeof value !== "object" || value === null || ++steps > maxSteps) return value
    if (Array.isArray(value)) return value.map((each) => resolve(each, depth))
    return Object.fromEntries(Config.entries(value).map(([key, each]) => [key, resolve(each, depth)]))
  }
  /** Reads the file that a value consists of, without resolving the variables in it. */
  const open = (value: unknown): unknown =>
    typeof value === "string" ? lookUp(/^\$\{(file\([^{}]*)\}$/.exec(value)?.[1] ?? "", 0) : value
  return { open, resolve }
}
