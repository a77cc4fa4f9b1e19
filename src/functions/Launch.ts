/** Describes how to start an app in the process runtime. PURE.
 *
 * An app is stored as ordinary assets. The entry of its `AssetIndex` is a JSON launch file at the root, which holds
 * a `Launch`. All paths are slash-separated and relative to that root. */

export const fileName = ".shoal-launch.json"

export interface Launch {
  /** The main module of a Node.js app. Required unless `command` is set. */
  readonly entry?: string
  /** A server that listens on `PORT`. A string runs in `sh`. An array runs directly, with `$PORT` and `$HOST`
   * expanded in each argument. */
  readonly command?: string | ReadonlyArray<string>
  /** The working directory. Default: the root. */
  readonly cwd?: string
  /** Symbolic links to create, from each link's path to its target's path. */
  readonly links?: Readonly<Record<string, string>>
  /** Empty directories to create. */
  readonly directories?: ReadonlyArray<string>
  /** Compiled code for modules that Node.js cannot load directly, by module path. Each keeps its original URL. */
  readonly modules?: Readonly<Record<string, { readonly file: string; readonly format: "module" | "commonjs" }>>
  /** The targets of imports that Node.js cannot resolve, by importing module and then by specifier. */
  readonly resolutions?: Readonly<Record<string, Readonly<Record<string, string>>>>
}

export const isLaunchFile = (path: string): boolean => path.endsWith(`/${fileName}`)
