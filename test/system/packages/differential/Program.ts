/** A small program whose responses must be the same under plain Node.js and on Shoal. */

export interface Request {
  readonly path: string
  readonly method?: string
  readonly headers?: Record<string, string>
  readonly body?: string
}

export interface Program {
  readonly name: string
  /** The first file is the entry. `FIXED_PORT` and `SPARE_PORT` in a file are replaced with free port numbers. */
  readonly files: Readonly<Record<string, string>>
  /** The scripts in package.json. For a server, the default start script runs the entry. */
  readonly scripts?: Readonly<Record<string, string>>
  readonly type?: "module"
  /** Fields of function.json. */
  readonly settings?: object
  /** Installed packages to copy into the program's `node_modules`, with their dependencies. */
  readonly packages?: ReadonlyArray<string>
  /** Prepares the program's directory, for files that are not text. */
  readonly prepare?: (directory: string) => void
  /** Whether plain Node.js needs `tsc` to compile the program first. */
  readonly needsCompiler?: boolean
  /** Default: one GET request for `/`. */
  readonly requests?: ReadonlyArray<string | Request>
  /** Text in the last response body, which keeps two identical failures from passing. */
  readonly expected: string
}
