/** Declares a member's globals as variables of its bundle, in a line that is added when the bundle loads. PURE. */
import * as Primordials from "./Primordials.ts"

/** Accesses one of the declared variables. */
export interface Variable {
  readonly get: () => unknown
  readonly set: (value: unknown) => void
}

/** The property of `import.meta` that the prelude passes its variables to. */
export const hook = "bindGlobals"

const always = "globalThis global process console fetch require module exports __dirname __filename".split(" ")
/** Each name may cost another compilation, if the bundle turns out to declare it. */
const maxAssigned = 16
const assignment = /\bglobal(?:This)?\.([A-Za-z_]\w*)\s*(?:\?\?|\|\|)?=(?!=)/g
const inCatch = /\bcatch\b[^{}]*\{[^}]*$/
const existenceTest = /["'`](\w+)["'`]\s*in\b|\bhasOwn[\w.]*\((?:[\w.]+,\s*)?["'`](\w+)["'`]/g
/** Matches a block that runs once, and assigns a constant to say so, as in `if (!Math.v) { Math.v = 1 }`. */
const markerTest =
  /\b((?:Math|JSON|Reflect|Atomics|Intl)\.\w+)\s*(?:\)\s*\{|\|\|\s*\()[^]{0,2000}?\1\s*=\s*(?:[\d.]+|["'`][\w.]*["'`])\s*[,;)}\n]/g
/** Packages detect a browser by the error that reading one of these throws. */
const browserNames: ReadonlySet<string> = new Set(["window", "self", "document"])

/** Whether an assignment may depend on the error that reading the missing name throws, given the code before it. */
const followsProbe = (before: string, name: string): boolean =>
  inCatch.test(before) || new RegExp(`\\btry\\s*\\{[^{}]*(?<![\\w.])${name}\\b[^{}]*\\}\\s*catch\\b`).test(before)

/** Finds the property names that a bundle visibly tests with `in` or `hasOwn`, and the paths of its markers. */
export const findTested = (source: string): Primordials.Table<true> => {
  const names = Primordials.makeTable<true>()
  for (const [, first, second = ""] of source.matchAll(existenceTest)) names[first ?? second] = true
  for (const [, path = ""] of source.matchAll(markerTest)) names[path] = true
  return names
}

/** Lists the globals that a bundle visibly assigns to, and does not visibly declare. */
const findAssigned = (source: string): ReadonlyArray<string> => {
  const found = source.matchAll(assignment)
    .filter(({ 1: name = "", index }) => !followsProbe(source.substring(index - 400, index), name))
  const names = new Set(found.map(([, name = ""]) => name)).difference(browserNames)
  if (names.size === 0) return []
  const declaration = new RegExp(`\\n(?:var|let|const|class|function) (${[...names].join("|")})[ (;,]`, "g")
  for (const [, name = ""] of source.matchAll(declaration)) names.delete(name)
  return [...names].slice(0, maxAssigned)
}

const lineOf = (names: ReadonlyArray<string>): string =>
  names.map((name) => `let ${name};`).join("") +
  `import.meta.${hook}({${names.map((name) => `${name}:{get:()=>${name},set:$=>{${name}=$}}`).join()}});\n`

/** Calls `parse` with the prelude and the source. The parser itself reports the names that a bundle already declares. */
export const compile = <A>(source: string, parse: (text: string) => A): A => {
  const body = source.replace(/^\uFEFF?#!/, "//")
  let names = [...new Set([...always, ...findAssigned(source)])]
  while (true) {
    try {
      return parse(lineOf(names) + body)
    } catch (error) {
      const declared = /Identifier '(\w+)' has already been declared/.exec(String(error))?.[1]
      // Otherwise, an assigned name may be a reserved word.
      const rest = names.filter((name) => declared === undefined ? always.includes(name) : name !== declared)
      if (rest.length === names.length) throw error
      names = rest
    }
  }
}
