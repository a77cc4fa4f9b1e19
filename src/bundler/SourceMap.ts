/** The map from a bundle back to its sources, small enough to travel with it.
 *
 * Job: puts the map into the last line of the code, without the sources' text. What comes from packages is mapped line by
 * line, the function's own code to the column. Paths are relative to the entry, so that they do not tell where it lies. */
import { decode, encode } from "@jridgewell/sourcemap-codec"
import type { OutputChunk } from "rolldown"

const isPackage = (source: string): boolean => source.includes("node_modules/")

/** The mappings without names, and with one segment for each line of a package. */
export const thin = (mappings: string, sources: ReadonlyArray<string>): string => {
  const packages = sources.map(isPackage)
  return encode(
    decode(mappings).map((line) => {
      let last: number | undefined
      return line.flatMap((segment): typeof line => {
        if (segment.length === 1) return [segment]
        const [column, source, sourceLine, sourceColumn] = segment
        const again = source === last
        last = source
        return again && packages[source] === true ? [] : [[column, source, sourceLine, sourceColumn]]
      })
    })
  )
}

/** The code of a chunk with its map. */
export const attach = ({ code, map }: Pick<OutputChunk, "code" | "map">): string => {
  if (map === null) return code
  const { mappings, sources } = map
  const small = JSON.stringify({ version: 3, sources, names: [], mappings: thin(mappings, sources) })
  return `${code}//# sourceMappingURL=data:application/json;base64,${Buffer.from(small).toString("base64")}\n`
}
