/** Estimates what it takes to give a node a complete copy, from the sizes that the nodes report. PURE. */
import type { Report } from "./KvSchemas.ts"

type Sizes = Pick<Report, "bytes" | "fileBytes">

const MiB = 1024 * 1024
/** A new holder needs this much room beyond the data, so that it is not dropped again at once. */
const headroomBytes = 16 * MiB
/** Roughly the pace of a fill with small values, on a small server. */
const bytesPerMs = 8 * MiB / 1000

const empty: Sizes = { bytes: 0 }

/** The totals already count a large value that has not arrived, so they serve only until the file has been measured. */
const sizeOf = ({ bytes, fileBytes = bytes }: Sizes): number => fileBytes

/** The least that a fill has to send. */
export const missingBytes = (source: Sizes = empty, target: Sizes = empty): number =>
  Math.max(0, sizeOf(source) - sizeOf(target))

/** The room that a node needs to become a holder. The source's file may be far from full after many deletions, but a new
 * one takes at most twice the size of its data. */
export const neededBytes = (source: Sizes = empty, target: Sizes = empty): number => {
  const atMost = 2 * Math.max(0, source.bytes - target.bytes)
  const measured = source.fileBytes === undefined ? Infinity : missingBytes(source, target)
  return Math.min(atMost, measured) + headroomBytes
}

export const fillMs = (source: Sizes | undefined, target: Sizes): number => missingBytes(source, target) / bytesPerMs
