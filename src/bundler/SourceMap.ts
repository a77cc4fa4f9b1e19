/** Appends a compact inline source map to a bundle. It omits the source text and uses relative paths. */
import { decode, encode } from "@jridgewell/sourcemap-codec"
import type { OutputChunk } from "rolldown"

const isPackage = (source: string | null): boolean => source?.includes("node_modules/") === true

/** Shrinks the mappings by dropping symbol names. Consecutive segments on a line are also merged if they map to the
 * same file in `node_modules`. */
export const thin = (mappings: string, sources: ReadonlyArray<string | null>): string => {
  const packages = sources.map(isPackage)
  return encode(
    decode(mappings).map((line) => {
      let last: number | undefined
      const kept: typeof line = []
      for (const segment of line) {
        const source = segment[1]
        if (source !== undefined && source === last && packages[source] === true) continue
        last = source ?? last
        kept.push(segment.length === 5 ? [segment[0], segment[1], segment[2], segment[3]] : segment)
      }
      return kept
    })
  )
}

export const attach = ({ code, map }: Pick<OutputChunk, "code" | "map">): string => {
  if (map === null) return code
  const { mappings, sources } = map
  const small = JSON.stringify({ version: 3, sources, names: [], mappings: thin(mappings, sources) })
  return `${code}//# sourceMappingURL=data:application/json;base64,${Buffer.from(small).toString("base64")}\n`
}

/** Adds a comment after a bundle's code, where it moves no mapped position. */
export const addComment = (bundle: Uint8Array, comment: string): Uint8Array => {
  const at = Buffer.from(bundle).lastIndexOf("//# sourceMappingURL=")
  return at === -1 ? bundle : Buffer.concat([bundle.subarray(0, at), Buffer.from(comment), bundle.subarray(at)])
}
