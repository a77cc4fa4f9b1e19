/** Extracts function assets to local directories. The contents can always be recreated, so they need not survive a
 * crash. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as AssetIndex from "../../contract/AssetIndex.ts"
import type { StoreError } from "../../library/cluster/Store.ts"

/** Reads an asset part and verifies its digest. */
export type ReadPart<E> = (digest: string) => Effect.Effect<Uint8Array, E>

/** An extracted directory that shares files with the one being extracted. */
export interface Base {
  readonly name: string
  readonly index: AssetIndex.Index
}

export class AssetCache extends Context.Service<AssetCache, {
  /** The target that native add-ons must be built for, such as `linux-x64-glibc`. */
  readonly platform: string
  /** Atomically extracts the assets into the directory `name`. Files that are identical in `base` may be hard-linked
   * instead of written. */
  readonly make: <E>(
    name: string,
    index: AssetIndex.Index,
    read: ReadPart<E>,
    base?: Base
  ) => Effect.Effect<void, E | StoreError>
  /** Checks that no extracted file is missing or modified. */
  readonly isWhole: <E>(name: string, index: AssetIndex.Index, read: ReadPart<E>) => Effect.Effect<boolean, E>
  readonly remove: (name: string) => Effect.Effect<void>
  /** Returns a path that other local processes can use to open an extracted file. */
  readonly location: (name: string, path: string) => string
}>()("shoal/catalog/AssetCache") {}
