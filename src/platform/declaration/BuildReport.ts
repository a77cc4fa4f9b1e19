/** The message in which the CLI sends a project's bundles to `TestFunctions`. Both ends come from one release. */
import type { Recipe } from "../../bundler/AssetPack.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"

export type Files = Pick<Recipe, "entry" | "files">

export type Outcome =
  | Files & { readonly _tag: "Bundled" }
  /** A deploy would fail. */
  | { readonly _tag: "Failed"; readonly message: string }
  /** The function needs another program. */
  | { readonly _tag: "Unsupported"; readonly setting: string }

export interface Built {
  /** The settings that a deploy would send. */
  readonly declared: ProjectSchemas.Declared
  readonly outcome: Outcome
}

export interface BuildReport {
  readonly functions: ReadonlyArray<Built>
  /** The project's own files that the functions were built from. */
  readonly inputs: ReadonlyArray<string>
}
