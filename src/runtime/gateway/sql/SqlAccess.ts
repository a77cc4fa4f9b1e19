/** Loads the `SqlRouter` with the first request, so a node without databases pays nothing for them. */
import type { GatewayApi } from "../../../contract/LinkApi.ts"
import type { MuxStream } from "../../../contract/protocol/MuxStream.ts"
import type * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import type * as Channel from "../../../os/Channel.ts"
import * as SqlHop from "./SqlHop.ts"
import type { Options, SqlRouter } from "./SqlRouter.ts"

export class SqlAccess {
  /** Set once it has loaded. */
  router: SqlRouter | undefined
  readonly #options: Options
  #loading: Promise<SqlRouter> | undefined

  constructor(options: Options) {
    this.#options = options
  }

  #load(): Promise<SqlRouter> {
    return this.#loading ??= import("./SqlRouter.ts").then(({ SqlRouter }) =>
      this.router = new SqlRouter(this.#options)
    )
  }

  run(request: SqlLink.Request): Promise<SqlLink.Done | SqlLink.Failure> {
    return this.router?.run(request) ?? this.#load().then((router) => router.run(request))
  }

  /** Serves the control plane. Only an operator's statements end when their request is canceled. */
  answer(request: SqlLink.Request, reply: Channel.Reply<GatewayApi["sql"]>): void {
    const canceling = new AbortController()
    if (request.kind === "command") reply.onCancel = () => canceling.abort()
    void this.#load().then((router) => router.run(request, canceling.signal)).then(reply.end)
  }

  accept(stream: MuxStream): void {
    SqlHop.serve(
      stream,
      (...attempt) => this.router?.serve(...attempt) ?? this.#load().then((_) => _.serve(...attempt))
    )
  }

  async close(): Promise<void> {
    await (await this.#loading)?.close()
  }
}
