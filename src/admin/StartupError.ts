/** Why a version did not start, as a person and a program read it. PURE.
 *
 * Boundary: takes the text of an error apart into what happened and where; which node tried it, and what serves instead,
 * are added by the caller. The place is one in the function's source, if the stack was mapped back to it. */
import type * as Manifest from "../functions/Manifest.ts"

export interface Place {
  readonly file: string
  readonly line: number
  readonly column: number
}

export interface Verdict {
  /** What happened, in one sentence or the error's own words. */
  readonly error: string
  readonly source: Place | undefined
  /** What may help, where that is known. */
  readonly remedy: string | undefined
}

/** `at name (file:line:column)` or `at file:line:column`; the fields of the error may begin behind the last one. */
const named = /^ +at .*? \((.+):(\d+):(\d+)\)(?: \{)?$/
const bare = /^ +at (?:async )?(.+):(\d+):(\d+)(?: \{)?$/
/** Node's loader, which calls the function's code: frames below it are not the function's. */
const loader = /node:internal\/modules/
/** Why it happened, as Node prints it: `fetch failed` alone helps nobody. */
const cause = /^ +\[cause\]: (?:Error: )?(.*?):?(?: \{)?$/
/** The bundle lies under its digest: a place in it means nothing to the author. */
const bundle = /(?:^|\/)[0-9a-f]{64}$/

/** Where it happened: in the function's own code, if the stack passes it, rather than in a package. */
export const placeOf = (stack: string): Place | undefined => {
  const lines = stack.split("\n")
  const end = lines.findIndex((line) => loader.test(line))
  const places = lines.slice(0, end === -1 ? undefined : end).flatMap((text) => {
    const [, address = "", line, column] = named.exec(text) ?? bare.exec(text) ?? []
    const file = pathOf(address)
    if (file === "" || file.startsWith("node:") || bundle.test(file)) return []
    return [{ file, line: Number(line), column: Number(column) }]
  })
  return places.find(({ file }) => !file.includes("node_modules/")) ?? places[0]
}

/** Of a file's URL or path. */
const pathOf = (address: string): string => {
  if (!address.startsWith("file://")) return address
  try {
    return decodeURIComponent(address.slice("file://".length))
  } catch {
    return address
  }
}

/** What happened and why, without the stack. */
export const errorOf = (stack: string): string => {
  const lines = stack.split("\n")
  const first = lines.findIndex((line) => /^ +at /.test(line))
  const error = (first === -1 ? lines : lines.slice(0, first)).join("\n").replace(/^(?:Uncaught )?Error: (?=.)/, "")
  const causes = first === -1 ? [] : lines.slice(first).flatMap((line) => cause.exec(line)?.[1] ?? [])
  return [error.trim(), ...causes].join(": ")
}

/** `reason` and `detail` are those of the executor's `StartError`; the start took `tookMs` until it failed. */
export const of = (failure: {
  readonly manifest: { readonly limits: Manifest.Limits }
  readonly reason: string
  readonly detail: string
  readonly tookMs: number
}): Verdict => {
  const { detail, manifest: { limits }, reason, tookMs } = failure
  const error = errorOf(detail)
  const source = placeOf(detail)
  const plain = (error: string, remedy?: string): Verdict => ({ error, source, remedy })
  switch (reason) {
    case "no-handler": {
      const [found = error, remedy = "Export one as default."] = error.split(/(?<=\.) (?=Export )/)
      return plain(found.replace(/\.$/, ""), remedy)
    }
    case "init-timeout":
      return plain(
        `it did not finish loading in ${Math.round(tookMs / 1000)} s`,
        "Look for a loop or an await at the top level that does not end, and do slow work during the first call."
      )
    case "out-of-memory":
      return plain(
        `it needed more than its ${limits.memoryMb} MiB of memory to load`,
        "Load less at the top level, or raise the limit with --memory."
      )
    case "crashed":
    case "host-crash":
    case "stopped":
      return plain(error.startsWith("it exited") ? `${error} while it was loaded` : error)
    default:
      return plain(error)
  }
}
