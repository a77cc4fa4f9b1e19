/** A known bug that a simulation must detect, written as edits to the source. */
import * as Fs from "node:fs"
import * as Path from "node:path"

export interface Edit {
  /** Relative to the repository. */
  readonly file: string
  /** Must occur exactly once in the file. */
  readonly original: string
  readonly replacement: string
}

export interface Mutant {
  readonly name: string
  readonly edits: ReadonlyArray<Edit>
  /** `real` is the lifecycle test on real processes. */
  readonly simulation:
    | "contract"
    | "maps"
    | "election"
    | "lease"
    | "jobs"
    | "network"
    | "kv"
    | "sql"
    | "workflow"
    | "lifecycle"
    | "real"
  /** The step or the type of scenario that exposes the bug. */
  readonly only: string
  /** For `maps`, `lease` and `kv`, the number of members, if the bug needs a certain one. */
  readonly size?: number | undefined
  /** For `kv`, whether the history has commits and watches. */
  readonly features?: Partial<Record<"transactions" | "watches", boolean>> | undefined
  /** The property whose check must fail. */
  readonly violates: string
}

export const root = Path.resolve(import.meta.dirname, "../../..")

/** Returns the text of each edited file. Throws if the source has changed so that an edit no longer applies. */
export const patch = ({ edits, name }: Pick<Mutant, "edits" | "name">): ReadonlyMap<string, string> => {
  const files = new Map<string, string>()
  for (const { file, original, replacement } of edits) {
    const parts = (files.get(file) ?? Fs.readFileSync(Path.join(root, file), "utf8")).split(original)
    if (parts.length !== 2) {
      throw new Error(`${file} must contain \`${original}\` exactly once: update the mutant ${name}`)
    }
    files.set(file, parts.join(replacement))
  }
  return files
}

/** Whether the expected check failed, and not only another. */
export const isDetected = ({ violates }: Mutant, violations: ReadonlyArray<string>): boolean =>
  violations.some((violation) => violation.includes(`[${violates}]`))
