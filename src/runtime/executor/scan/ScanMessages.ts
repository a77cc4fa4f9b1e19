/** The messages between a node and the process that reads a volume. */
import type * as Volume from "../../../contract/protocol/Volume.ts"
import type { Request } from "./Scanner.ts"

export type Input =
  /** Comes first, and may be repeated. */
  | { readonly _tag: "Known"; readonly known: ReadonlyArray<Volume.Known> }
  | { readonly _tag: "Skip"; readonly path: string }
  | { readonly _tag: "Measure" }
  | { readonly _tag: "Pass" } & Request
  /** Answers `Pause`. */
  | { readonly _tag: "Paused"; readonly leftMs: number; readonly mapped: ReadonlyArray<number> }

export type Report =
  | { readonly _tag: "Measured"; readonly bytes: number; readonly files: number }
  | { readonly _tag: "Pause" | "Resume" }
  | { readonly _tag: "Done" } & Volume.Outcome
  | { readonly _tag: "Failed"; readonly message: string; readonly isFull: boolean }

export type Output = Volume.Change | Report
