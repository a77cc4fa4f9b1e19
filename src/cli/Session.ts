/** One run of the command line: what a command may know of the process it runs in, as a service.
 *
 * Boundary: no command touches `process` itself, so that a test can give them another one. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { Readable } from "node:stream"
import type { UpConfig } from "../config/NodeSettings.ts"
import type { Sent } from "./Upload.ts"

/** The addresses of a node that accepts requests. */
export interface Ready {
  readonly name: string
  readonly gossip: string
  readonly http: string
  readonly rpc: string
  readonly data: string
}

/** What of `src/node/Node.ts` is used here. It is loaded only by `shoal up`. */
export interface NodeModule {
  /** Runs until interrupted, leaving in its finalizers; a failure says why there is no node. `onReady` is called when it takes calls,
   * `onListening` as soon as its addresses are known. */
  readonly run: (
    config: UpConfig & { readonly program: { readonly version: string; readonly entry: string } },
    onReady: (info: Ready) => void,
    onListening?: (info: Ready) => void
  ) => Effect.Effect<void, { readonly reason: string; readonly message: string }>
}

/** A function as it is deployed. */
export interface Bundled extends Sent {
  /** Packages that were not found and may not be needed. */
  readonly warnings?: ReadonlyArray<{ readonly file: string; readonly message: string }>
  /** The file the bundle starts from; places in the source are relative to its folder. */
  readonly entry?: string
  /** Every file that was read for it. */
  readonly inputs?: ReadonlyArray<string>
}

/** What of `src/bundler/Bundler.ts` is used here. It is loaded only to deploy. */
export interface BundlerModule {
  /** A failure names file, line and column; `external` are packages to leave out, `files` what travels along. */
  readonly bundle: (
    path: string,
    options?: { readonly external?: ReadonlyArray<string>; readonly files?: ReadonlyArray<string> }
  ) => Effect.Effect<Bundled, { readonly message: string }>
  /** The name of a function that is given none. */
  readonly nameOf: (path: string) => string
}

export class Session extends Context.Service<Session, {
  readonly version: string
  readonly pid: number
  /** The file this program was started from: `shoal dev` starts its nodes from it. */
  readonly entry: string
  readonly env: Readonly<Record<string, string | undefined>>
  /** Takes secrets out of the environment and, when one was among the arguments, hides those from process lists. */
  readonly forget: (variables: ReadonlyArray<string>, inArguments: boolean) => Effect.Effect<void>
  readonly hostname: string
  /** The user's home folder, where there is one. */
  readonly home: string | undefined
  readonly terminal: {
    readonly interactive: boolean
    readonly color: boolean
    readonly columns: () => number
    readonly rows: () => number
  }
  /** Stdin. */
  readonly input: () => Readable
  /** To stdout, done when it is taken. */
  readonly print: (text: string | Uint8Array) => Effect.Effect<void>
  /** To stderr. */
  readonly complain: (text: string) => Effect.Effect<void>
  /** For a node with this folder. */
  readonly loadNode: (dataDir: string) => Effect.Effect<NodeModule>
  readonly loadBundler: Effect.Effect<BundlerModule>
  /** From here on a signal is the usual way to end: exit 0. */
  readonly serving: Effect.Effect<void>
  /** Ends the process at once. */
  readonly abandon: Effect.Effect<void>
  /** Done when the process at the other end of stdin is gone. */
  readonly parentGone: Effect.Effect<void>
}>()("shoal/cli/Session") {}
