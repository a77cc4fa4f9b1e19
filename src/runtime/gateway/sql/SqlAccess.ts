/** Loads the `SqlRouter` with the first request, so a node without databases pays nothing for them. */
import type { MuxStream } from "../../../contract/protocol/MuxStream.ts"
import type * as SqlLink from "../../../contract/protocol/SqlLink.ts"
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
