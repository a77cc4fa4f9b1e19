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

  async run(request: SqlLink.Request): Promise<SqlLink.Done | SqlLink.Failure> {
    return (this.router ?? await this.#load()).run(request)
  }

  /** Returns false if the stream is not a peer's attempt. */
  accept(stream: MuxStream, head: Uint8Array): boolean {
    return SqlHop.serve(stream, head, async (...attempt) => (this.router ?? await this.#load()).serve(...attempt))
  }

  async close(): Promise<void> {
    await (await this.#loading)?.close()
  }
}
