/** Files of functions as they lie on this machine while the functions run.
 *
 * Boundary: a layer only lays out, compares and removes folders; which are needed and how many there may be is decided by
 * `Carried`. What is in a folder can be made again at any time, so nothing in it has to survive a crash. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { StoreError } from "../cluster/Store.ts"
import type * as AssetIndex from "../functions/AssetIndex.ts"

/** Gives a part, verified. */
export type ReadPart<E> = (digest: string) => Effect.Effect<Uint8Array, E>

export class AssetCache extends Context.Service<AssetCache, {
  /** What native add-ons have to be made for to load here, such as `linux-x64-glibc`. */
  readonly platform: string
  /** Lays the files out below `name`. Others see the folder when it is whole, or not at all. */
  readonly make: <E>(name: string, index: AssetIndex.Index, read: ReadPart<E>) => Effect.Effect<void, E | StoreError>
  /** Whether every file is there as it was laid out. */
  readonly isWhole: <E>(name: string, index: AssetIndex.Index, read: ReadPart<E>) => Effect.Effect<boolean, E>
  readonly remove: (name: string) => Effect.Effect<void>
  /** How another program on this machine names a file in the folder. */
  readonly location: (name: string, path: string) => string
}>()("shoal/catalog/AssetCache") {}
