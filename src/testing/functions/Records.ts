/** The data that a test passes to `TestFunctions`, and gets from it. */
import type * as DateTime from "effect/DateTime"
import type * as Duration from "effect/Duration"

/** A function's code, with any fields of `function.json`, such as `kv`, `env`, `schedule`, `jobs` and `limits`. */
export interface Definition {
  /** The function's module or its default export. */
  readonly handler: object
  readonly [setting: string]: unknown
}

/** The functions to run: their definitions by name, or the path of a function or a project. */
export type Source = Readonly<Record<string, Definition>> | string | URL

/** The options of `layer` and `start`. */
export interface Options {
  /** Runs the bundles and settings that a deploy of the path would upload. Each instance has its own modules, and
   * requests cannot leave the test. Default: false, which imports the source files. */
  readonly bundle?: boolean | undefined
  /** Variables, including the values of secrets. With `bundle`, a function gets only those that it declares. */
  readonly env?: Readonly<Record<string, string>> | undefined
  /** Replaces the code of functions that are loaded from a path. */
  readonly handlers?: Readonly<Record<string, object>> | undefined
  /** Loads a function's entry file. Pass `(url) => import(url)` to have your test runner compile it. It has no
   * effect with `bundle`. */
  readonly import?: ((url: string) => Promise<unknown>) | undefined
  /** Receives the functions' requests to other servers. With `bundle`, that includes `node:http`, and they fail by
   * default. Otherwise, the default is the global `fetch`. */
  readonly fetch?: ((request: Request) => Response | Promise<Response>) | undefined
  /** The first virtual time. Default: that of `TestClock` for `layer`, and 2030-01-01T00:00:00Z for `start`. */
  readonly now?: DateTime.DateTime.Input | undefined
  /** How long, in real time, virtual time waits for a call that neither finishes nor sleeps. Default: 2 seconds. */
  readonly patience?: Duration.Input | undefined
  /** Determines the jitter of retries. Default: 1. */
  readonly seed?: number | undefined
  /** Stops printing the functions' warnings and errors. They are still recorded. */
  readonly silent?: boolean | undefined
}

/** A job or a scheduled run. Times are in milliseconds since the Unix epoch. */
export interface JobRecord {
  readonly id: string
  readonly function: string
  /** The name of a `Job`. */
  readonly name: string | undefined
  /** The cron expression of a scheduled run. */
  readonly schedule: string | undefined
  readonly path: string
  readonly body: string
  readonly state: "waiting" | "running" | "succeeded" | "dead"
  /** Marks a cancelled job, which counts as dead. Only a filter with this field or an `id` lists it. */
  readonly isCancelled?: true
  readonly attempts: number
  /** When the next attempt is due, or the last one was. */
  readonly runAt: number
  /** Why an attempt last failed: the first line of its exception, or else its status or reason. */
  readonly error: string | undefined
}

/** One entry of a function's log. */
export interface LogLine {
  readonly at: number
  readonly function: string
  readonly callId: string | undefined
  readonly level: "debug" | "info" | "warn" | "error"
  readonly text: string
}

/** How the store fails. The test's own operations are not affected. */
export interface StoreFault {
  /** Default: `unavailable`. */
  readonly code?: "unavailable" | "overloaded" | "full" | undefined
  /** The number of operations that fail. Default: all, until `restoreStore`. */
  readonly times?: number | undefined
  /** Default: both kinds, or only writes with `full` or `applied`. */
  readonly only?: "reads" | "writes" | undefined
  /** Whether a write takes effect although it fails, as it can with `unavailable`. */
  readonly applied?: boolean | undefined
  /** Fails everything but reads with `consistent: false`, like a node that is cut off from the others. */
  readonly cutOff?: boolean | undefined
}

/** How a step fails. A step is a function's write, commit or `enqueue`. */
export interface StepFault {
  /** Whether the step takes effect although it fails. */
  readonly applied?: boolean | undefined
  /** Lets the later steps succeed. By default, they fail until `restoreStore`, as if the instance had crashed. */
  readonly once?: boolean | undefined
}

/** The result of `failStep`. */
export interface FailedStep {
  /** Whether the functions have taken that many steps. */
  readonly isReached: boolean
}
