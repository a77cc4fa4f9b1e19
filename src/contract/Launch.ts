/** Describes how to start an app in the process runtime. PURE.
 *
 * An app is stored as ordinary assets. The `entry` field of its `AssetIndex` points to a JSON file in the app's root
 * directory, and that file contains a `Launch`. All paths are slash-separated and relative to the root directory. */

export const fileName = ".shoal-launch.json"

/** A worker has no launch file. This comment in its bundle says that the project had no start script to run, as opposed
 * to one that its deploy ignored. */
export const inferredMark = "//# shoalStart=inferred\n"

export interface Launch {
  /** The main module of a Node.js app. Required unless `command` or `script` is set. */
  readonly entry?: string
  /** A shell command line that runs in `cwd` as npm would run it, such as `npm start`. It takes precedence over `entry`
   * and `command`. */
  readonly script?: string
  /** The command as the user wrote it, for messages. */
  readonly label?: string
  /** The variables that `script` sets, for warnings. */
  readonly variables?: Readonly<Record<string, string>>
  /** Directories to add to the front of `PATH`. */
  readonly path?: ReadonlyArray<string>
  /** Whether the app's own code refers to the `PORT` variable. If it does, a server on a fixed port is not used until
   * the app has had time to listen on `PORT`. If this is absent, the first server to listen is used. */
  readonly readsPort?: boolean
  /** Imports `entry` as a worker would, instead of running it as the main module. Its exported handler then takes
   * precedence over any server. */
  readonly imports?: true
  /** The command that starts a server listening on `PORT`. A string runs in `sh`. An array runs directly, with `$PORT`
   * and `$HOST` expanded in each argument. */
  readonly command?: string | ReadonlyArray<string>
  /** Whether `command` starts workerd, and gets the variables that `WorkerdLink` describes. */
  readonly isWorkerd?: true
  /** The working directory. Default: the root. */
  readonly cwd?: string
  /** The paths in `cwd` whose changes the app can lose. */
  readonly disposable?: ReadonlyArray<string>
  /** Symbolic links to create. Each key is the path of a link, and each value is the path of its target. */
  readonly links?: Readonly<Record<string, string>>
  /** Empty directories to create. */
  readonly directories?: ReadonlyArray<string>
  /** Compiled code for modules that Node.js cannot load directly, keyed by module path. A compiled module keeps the URL
   * of its source file. */
  readonly modules?: Readonly<Record<string, { readonly file: string; readonly format: "module" | "commonjs" }>>
  /** The targets of imports that Node.js cannot resolve, keyed first by the importing module and then by the import
   * specifier. */
  readonly resolutions?: Readonly<Record<string, Readonly<Record<string, string>>>>
}

export const isLaunchFile = (path: string): boolean => path.endsWith(`/${fileName}`)
