/** The service that handles admin requests. The gateway has already authenticated each request and limited its body
 * size. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { Grant } from "../../contract/protocol/Grant.ts"
import type { Starter } from "../../contract/StartupCheck.ts"

export interface Request {
  readonly method: string
  /** The request path, without the query string. */
  readonly path: string
  readonly query: string
  readonly body: Uint8Array | undefined
  /** The call ID to include in error responses. */
  readonly callId?: string | undefined
  /** The permissions of the request's access token. An authenticated request without a grant has full access. */
  readonly grant?: Grant | undefined
  /** Completes if the client disconnects before the response begins. */
  readonly disconnected?: Effect.Effect<void> | undefined
}

export interface Reply {
  readonly status: number
  readonly contentType: string
  /** A streamed body is sent with backpressure and interrupted if the client disconnects. If the stream dies with a
   * defect, the response is aborted. */
  readonly body: Uint8Array | Stream.Stream<Uint8Array>
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** The allowed methods, for a 405 response. */
  readonly allow?: ReadonlyArray<string> | undefined
}

export class AdminHandler extends Context.Service<AdminHandler, {
  /** Handles a request. If `starter` is given, a deploy first uses it to check that the new version starts. */
  readonly handle: (request: Request, starter?: Starter) => Effect.Effect<Reply>
}>()("shoal/admin/AdminHandler") {}
