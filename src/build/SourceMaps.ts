/** Leads from the library's code and declarations to the copy of their source in `dist/src`. */
import { decode, encode, type SourceMapLine } from "@jridgewell/sourcemap-codec"
import * as Fs from "node:fs"
import * as Path from "node:path"

/** The text that a declaration's line keeps however it is edited, such as `export declare const make`. */
const headOf = (line: string): string => /^\s*([^:(<={"]*)/.exec(line)?.[1] ?? ""

const indentOf = (line: string): number => line.length - line.trimStart().length

const isCode = (line: string): boolean => /^\s*[\w$]/.test(line)

/** Adapts the mappings of `original` to `edited`, which lacks some of its lines, and may indent the others differently. */
export const remap = (mappings: string, { edited, original }: Record<"edited" | "original", string>): string => {
  const lines = original.split("\n")
  const segments = decode(mappings)
  let next = 0

  return encode(
    edited.split("\n").map((line): SourceMapLine => {
      const at = isCode(line) ? lines.findIndex((each, index) => index >= next && headOf(each) === headOf(line)) : -1
      if (at < 0) return []

      next = at + 1
      const shift = indentOf(line) - indentOf(lines[at] ?? "")
      return (segments[at] ?? []).map(([column, ...rest]) => [Math.max(0, column + shift), ...rest])
    })
  )
}

/** Returns the path of a checkout's `file`, such as `src/index.ts`, as a map beside `output` names it. */
export const sourcePath = (dist: string, output: string, file: string): string =>
  Path.relative(Path.dirname(output), Path.join(dist, file))

/** Writes the map of a declaration file. */
export const attach = (dist: string, output: string, { file, mappings }: Record<"file" | "mappings", string>): void => {
  const map = {
    version: 3,
    file: Path.basename(output),
    sources: [sourcePath(dist, output, file)],
    names: [],
    mappings
  }
  Fs.writeFileSync(`${output}.map`, JSON.stringify(map))
  Fs.appendFileSync(output, `//# sourceMappingURL=${map.file}.map\n`)
}

/** Copies the files of our own that the maps in `dist` refer to. */
export const copySources = (root: string, dist: string): void => {
  for (const name of Fs.globSync("**/*.map", { cwd: dist })) {
    const { sources }: { sources: ReadonlyArray<string> } = JSON.parse(Fs.readFileSync(Path.join(dist, name), "utf8"))
    const files = sources.map((source) => Path.join(Path.dirname(name), source)).filter((file) =>
      file.startsWith("src/")
    )
    for (const file of files) Fs.cpSync(Path.join(root, file), Path.join(dist, file))
  }
}
