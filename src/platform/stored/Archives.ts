/** Reads what earlier releases wrote to backups. PURE.
 *
 * | Format | Since | Adds |
 * |---|---|---|
 * | 1 | 0.3.0 | Functions, secrets and tokens |
 * | 2 | 0.5.0 | Volumes |
 * | 3 | 0.8.0 | Key-value data |
 * | 4 | 0.9.0 | Omits the asset parts that an earlier function has |
 *
 * Each format only adds to the one before it, so `Archive.read` takes them all.
 *
 * The mark of an off-site backup is empty if 0.6.0 wrote it, and then counts as one whose summary is unknown. */
import type * as Manifest from "../../contract/Manifest.ts"
import * as Versions from "./Versions.ts"

export const formats = [1, 2, 3, 4] as const

/** Whether a function's assets may have come with an earlier function. */
export const sharesParts = (format: number): boolean => format >= 4

/** Lists the limits that a saved version may have had, starting with the saved ones. A node before 0.6.0 dropped the
 * markers that it did not know from the versions that it backed up. */
export const withLostMarkers = (limits: Manifest.Limits): ReadonlyArray<Manifest.Limits> =>
  Versions.names.filter((name) => Versions.limit(limits, name) === "auto").reduce(
    (found, name) => [...found, ...found.map((each) => ({ ...each, [Versions.markers[name]]: limits[name] }))],
    [limits]
  )

/** Whether a volume's snapshot lacks some paths. 0.6.0 recorded that only in the sentence for `problem`. */
export const omitsPaths = ({ omitted }: { readonly omitted?: number }, problem: string): boolean =>
  omitted !== undefined || problem.endsWith("of its paths cannot be read")
