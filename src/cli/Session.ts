/** Gives commands access to the process's I/O, environment and lifecycle. It is a service so that tests can replace
 * it. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { Readable } from "node:stream"
import type { AssetPack } from "../bundler/AssetPack.ts"
import type * as Bundler from "../bundler/Bundler.ts"
import type { Ready } from "../node/Node.ts"
import type { UpConfig } from "../platform/config/NodeSettings.ts"

export type { Ready }

/** The node implementation, which only `shoal up` loads. */
export interface NodeModule {
  /** Runs a node until interrupted, then leaves the cluster. Calls `onListening` once its ports are bound and
   * `onReady` once it accepts calls. */
  readonly run: (
    config: UpConfig & { readonly program: { readonly version: string; readonly entry: string } },
    onReady: (info: Ready) => void,
    onListening?: (info: Ready) => void
  ) => Effect.Effect<void, { readonly reason: string; readonly message: string }>
}

/** A function's code and assets, ready to upload. */
export interface Artifact {
  readonly code: Uint8Array
  /** The function's assets, if any. */
  readonly assets?: AssetPack | undefined
  /** Whether the function requires its assets in order to run. */
}

/** The bundler's output for one function. */
export type Bundled = Artifact & Partial<Omit<Bundler.Bundled, keyof Artifact>>

/** The bundler, which is loaded only when deploying. */
export interface BundlerModule {
  /** Chooses a function's runtime and packs its code. Errors give the file, line and column. */
  readonly bundle: (path: string, options?: Bundler.Options) => Effect.Effect<Bundled, { readonly message: string }>
  /** Derives the default function name from a path. */
  readonly nameOf: (path: string) => string
}

export class Session extends Context.Service<Session, {
  readonly version: string
  readonly pid: number
  /** The CLI's entry point, which `shoal dev` uses to start nodes. */
  readonly entry: string
  readonly env: Readonly<Record<string, string | undefined>>
  /** Unsets secret environment variables. If `inArguments` is set, also hides the arguments from process lists. */
  readonly forget: (variables: ReadonlyArray<string>, inArguments: boolean) => Effect.Effect<void>
  /** Set if the command reaches the cluster over SSH, through a local port that closes when the command ends. */
  readonly tunnel?: {
    readonly machine: () => string
    readonly machines?: Effect.Effect<ReadonlyArray<{ readonly name: string; readonly destination: string }>>
  } | undefined
  readonly hostname: string
  readonly home: string | undefined
  readonly terminal: {
    readonly interactive: boolean
    readonly color: boolean
    readonly columns: () => number
    readonly rows: () => number
  }
  /** Returns stdin. */
  readonly input: () => Readable
  /** Writes to stdout and waits for the write to complete. */
  readonly print: (text: string | Uint8Array) => Effect.Effect<void>
  /** Writes to stderr. */
  readonly printError: (text: string) => Effect.Effect<void>
  readonly loadNode: (dataDir: string) => Effect.Effect<NodeModule>
  readonly loadBundler: Effect.Effect<BundlerModule>
  /** Marks the command as long-running, so that the exit code is 0 when a signal stops it. */
  readonly serving: Effect.Effect<void>
  /** Exits immediately, skipping finalizers. */
  readonly abandon: Effect.Effect<void>
  /** Completes when stdin closes, which means that the parent process has exited. */
  readonly parentGone: Effect.Effect<void>
}>()("shoal/cli/Session") {}
