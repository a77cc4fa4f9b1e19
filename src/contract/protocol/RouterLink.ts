/** The interface between a function's router, the executor and the CLI. Deployed functions contain it, so it
 * can only grow; see `stored/BundleContract.ts`. PURE. */

/** The executor calls the method with this name on a module's default export, before any call. It gets
 * `About`, and may return `Traits`. */
export const onStart: unique symbol = Symbol.for("shoal.onStart")

/** The method of `process` with this name returns the function's key-value bindings, if it has any. Given
 * `"pristine"`, it returns them without the changes that the function has made to those in its `env`. */
export const bindings: unique symbol = Symbol.for("shoal.bindings")

/** In a process of its own, the property of `process` with this name has the function's variables. `process.env` also
 * has the machine's, such as `PATH`. */
export const variables: unique symbol = Symbol.for("shoal.variables")

/** The method of `process` with this name takes the running function's key-value token, and returns the `Run` of its
 * client. A bundled `shoal/kv` thereby uses the same connections as `env`. */
export const kvClient: unique symbol = Symbol.for("shoal.kvClient")

/** The method of `process` with this name returns the running function's `Instance`. */
export const instance: unique symbol = Symbol.for("shoal.instance")

export interface StopOptions {
  readonly unlessHandled: boolean
}

export interface Instance<Context = unknown> {
  readonly name: string
  /** `TestFunctions` has none. */
  readonly version?: string
  /** Runs `dispose` within the shutdown grace. Unlike a SIGTERM listener, it does not count as background work. With
   * `unlessHandled`, it is skipped if the function handles the signal, because that listener may need the resources. */
  readonly onStop: (dispose: () => unknown, options?: StopOptions) => void
  /** Runs `work` as a call of its own, with the third argument of a fetch handler. Returns false if that is impossible at
   * the moment. A node on 0.11.0 lacks it. */
  readonly detach?: (work: (context: Context) => Promise<void>) => boolean
  /** Under `TestFunctions`, an Effect `Context` with the test's clock and the like. */
  readonly services?: unknown
}

export interface About {
  readonly name: string
  readonly memoryMb: number
}

export interface Traits {
  /** Whether an instance must get one call at a time, unless the function sets its concurrency. */
  readonly isSerial: boolean
}

/** With `independent`, an `OPTIONS` request for this path gets the keys of the routes that have loaded. */
export const loadedPath = "/.shoal/loaded-routes"
/** Marks that response, because a version without the setting passes the request to a handler. */
export const loadedHeader = "x-loaded-routes"

/** Starts the path of a schedule that belongs to the code: a route's, or a cron trigger of Wrangler's configuration. */
export const schedulePrefix = "/.schedule/"
