/** Compares what two releases would deploy. */
import { isDeepStrictEqual } from "node:util"

interface Plan {
  readonly name: string
  readonly runtime: string
  readonly bytes: number
  readonly command: string | null
  readonly files: ReadonlyArray<{ readonly path: string }>
  readonly public?: { readonly files: ReadonlyArray<string> }
}

/** Shoal's own code in a bundle may grow a little. */
const isSimilar = (before: number, after: number): boolean => Math.abs(after - before) <= Math.max(12_000, before / 10)

/** Reads the output of `shoal deploy --dry-run --json`, after any warnings. */
export const parse = (output: string): ReadonlyArray<Plan> => [JSON.parse(output.slice(output.search(/^[[{]/m)))].flat()

/** Returns a line such as `shop: runtime, size` for each function that differs. */
export const compare = (before: ReadonlyArray<Plan>, after: ReadonlyArray<Plan>): ReadonlyArray<string> =>
  before.flatMap((old) => {
    const now = after.find(({ name }) => name === old.name)
    if (now === undefined) return [`${old.name}: missing`]

    const same = {
      runtime: old.runtime === now.runtime && old.command === now.command,
      size: isSimilar(old.bytes, now.bytes),
      files: isDeepStrictEqual(old.files.map(({ path }) => path), now.files.map(({ path }) => path)),
      "public files": isDeepStrictEqual(old.public?.files, now.public?.files)
    }
    const changed = Object.entries(same).flatMap(([aspect, isSame]) => isSame ? [] : [aspect])
    return changed.length === 0 ? [] : [`${old.name}: ${changed.join(", ")}`]
  })
