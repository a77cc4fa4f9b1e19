/** Changes the fields of a hand-edited JSON file, and leaves its comments and layout alone. PURE. */
import * as Predicate from "effect/Predicate"
import * as JsonText from "./JsonText.ts"

type Path = ReadonlyArray<string>

const set = (text: string, path: Path, value: unknown): string => {
  const root = JsonText.parse(text, { lenient: true })
  if ("cause" in root) throw new SyntaxError(`line ${root.line}: ${root.cause}`)
  const name = path.at(-1) ?? ""
  const eol = text.includes("\r\n") ? "\r\n" : "\n"
  const parent = path.slice(0, -1).reduce((node, key) => node.fields?.get(key) ?? node, root)
  const old = parent.fields?.get(name)
  if (old?.fields !== undefined && Predicate.isObject(value)) return merge(text, value, path)
  if (old !== undefined && JSON.stringify(old.value) === JSON.stringify(value)) return text
  const unit = /^[ \t]+(?=["'\w])/m.exec(text)?.[0] ?? "  "
  const indent = eol + unit.repeat(path.length)
  const field = `${JSON.stringify(name)}: ${JSON.stringify(value, undefined, unit).replaceAll("\n", indent)}`
  if (old !== undefined) return text.slice(0, old.at) + field + text.slice(old.end)
  const close = parent.end - 1
  const last = [...parent.fields?.values() ?? []].at(-1)?.end ?? close
  const gap = text.slice(last, close)
  const comma = last === close && parent.fields?.size === 0 || gap.replace(/\/\/.*|\/\*[^]*?\*\//g, "").includes(",")
    ? ""
    : ","
  const head = (text.slice(0, last) + comma + gap).trimEnd()
  return head + indent + field + eol + unit.repeat(path.length - 1) + text.slice(close)
}

/** Merges objects recursively, and replaces any other value. Throws if the text is malformed. */
export const merge = (text: string, changes: object, path: Path = []): string =>
  Object.entries(changes).reduce((edited, [name, value]) => set(edited, [...path, name], value), text)
