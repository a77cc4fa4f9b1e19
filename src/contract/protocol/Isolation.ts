/** The executor's instructions for running functions in sandboxes. The node has checked every path. PURE. */

/** A host path that one function may use. */
export interface Mount {
  readonly function: string
  /** Where the function sees it. */
  readonly path: string
  /** The host path, with its symlinks resolved. */
  readonly source: string
  readonly writable: boolean
}

export interface Isolation {
  /** The directory that holds the asset cache. It stands in for a data directory whose path is hidden. */
  readonly dataDir: string
  /** Whether the node may manage its own cgroup, to limit each sandbox. */
  readonly cgroup: boolean
  readonly grants: ReadonlyArray<Mount>
  /** The paths that no sandbox may see, even under a system directory. Only their last segment may be a symlink. */
  readonly hidden: ReadonlyArray<string>
}
