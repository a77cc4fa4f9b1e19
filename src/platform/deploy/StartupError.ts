/** Extracts a message, a source location and a suggested fix from a function's startup failure. PURE. */
import type * as Manifest from "../../contract/Manifest.ts"

export interface SourceLocation {
  readonly file: string
  readonly line: number
  readonly column: number
}

export interface Diagnosis {
  readonly error: string
  readonly source: SourceLocation | undefined
  readonly remedy: string | undefined
}

/** Patterns for stack frames. The last frame may end in `{`, because Node prints the error's properties after the
 * stack. */
const namedFrame = /^ +at .*? \((.+):(\d+):(\d+)\)(?: \{)?$/
const anonymousFrame = /^ +at (?:async )?(.+):(\d+):(\d+)(?: \{)?$/
/** Matches a stack frame in Node's module loader. The frames after it are not part of the function's code. */
const loader = /node:internal\/modules/
/** Matches an error's `cause`. A message such as `fetch failed` is useless without it. */
const cause = /^ +\[cause\]: (?:Error: )?(.*?):?(?: \{)?$/
/** Matches a bundle's file name, which is a digest. Locations in bundled code are of no use to the function's
 * author. */
const bundle = /(?:^|\/)[0-9a-f]{64}$/

/** Finds the error's location, preferring the function's own code to its dependencies. */
export const findLocation = (stack: string): SourceLocation | undefined => {
  const lines = stack.split("\n")
  const end = lines.findIndex((line) => loader.test(line))
  const places = lines.slice(0, end === -1 ? undefined : end).flatMap((text) => {
    const [, address = "", line, column] = namedFrame.exec(text) ?? anonymousFrame.exec(text) ?? []
    const file = pathOf(address)
    if (file === "" || file.startsWith("node:") || bundle.test(file)) return []
    return [{ file, line: Number(line), column: Number(column) }]
  })
  return places.find(({ file }) => !file.includes("node_modules/")) ?? places[0]
}

const pathOf = (address: string): string => {
  if (!address.startsWith("file://")) return address
  try {
    return decodeURIComponent(address.slice("file://".length))
  } catch {
    return address
  }
}

/** Returns the error message and its causes, without stack frames. */
export const extractMessage = (stack: string): string => {
  const lines = stack.split("\n")
  const first = lines.findIndex((line) => /^ +at /.test(line))
  const error = (first === -1 ? lines : lines.slice(0, first)).join("\n").replace(/^(?:Uncaught )?Error: (?=.)/, "")
  const causes = first === -1 ? [] : lines.slice(first).flatMap((line) => cause.exec(line)?.[1] ?? [])
  return [error.trim(), ...causes].join(": ")
}

/** Diagnoses a startup failure. `reason` and `detail` come from the executor's `StartError`. */
export const of = (failure: {
  readonly manifest: { readonly limits: Manifest.Limits }
  readonly reason: string
  readonly detail: string
  readonly tookMs: number
}): Diagnosis => {
  const { detail, manifest: { limits }, reason, tookMs } = failure
  const error = extractMessage(detail)
  const source = findLocation(detail)
  const plain = (error: string, remedy?: string): Diagnosis => ({ error, source, remedy })
  switch (reason) {
    case "no-handler": {
      const [found = error, remedy = "Export the handler with `export default`."] = error.split(/(?<=\.) (?=Export )/)
      return plain(found.replace(/\.$/, ""), remedy)
    }
    case "init-timeout":
      return plain(
        `it did not finish loading within ${Math.round(tookMs / 1000)} s`,
        "Look for a top-level loop or await that never finishes, and defer slow work to the first call, " +
          "or raise --startup-timeout."
      )
    case "out-of-memory":
      return plain(
        `it exceeded its memory limit of ${limits.memoryMb} MiB while loading`,
        "Load less data at startup, or raise the limit with --memory."
      )
    case "crashed":
    case "host-crash":
    case "stopped":
      return plain(error.replace(/^it exited[^:]*/, "$& while loading"))
    default:
      return plain(error)
  }
}

export const where = (source: SourceLocation | undefined): string =>
  source === undefined ? "" : ` (${source.file}:${source.line}:${source.column})`

/** Formats a failure with its remedy and the function's output. */
export const describe = (
  failure: Parameters<typeof of>[0] & {
    readonly manifest: { readonly name: string }
    readonly lines: ReadonlyArray<string>
  }
): string => {
  const { error, remedy = [], source } = of(failure)
  return [`${failure.manifest.name} does not start: ${error}${where(source)}`, remedy, failure.lines].flat().join("\n")
}
