/** What answers requests below `/system`, as the link to the gateway sees it: a request in, a reply out, without sockets.
 *
 * Boundary: `src/admin` provides the service; the gateway has decided before who may ask, and has bounded the body. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { Starter } from "../functions/StartupCheck.ts"

export interface Request {
  readonly method: string
  /** without the query */
  readonly path: string
  readonly query: string
  readonly body: Uint8Array | undefined
  /** repeated in errors */
  readonly callId?: string | undefined
}

export interface Reply {
  readonly status: number
  readonly contentType: string
  /** A stream is sent as fast as its reader takes it, and interrupted when that one goes away. A defect breaks the answer off. */
  readonly body: Uint8Array | Stream.Stream<Uint8Array>
  /** Further headers of the answer. */
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** The methods there are, when it was asked with another one. */
  readonly allow?: ReadonlyArray<string> | undefined
}

export class AdminHandler extends Context.Service<AdminHandler, {
  /** Answers every request; never fails. With a `starter` a deploy takes effect only if its version starts. */
  readonly handle: (request: Request, starter?: Starter) => Effect.Effect<Reply>
}>()("shoal/admin/AdminHandler") {}
