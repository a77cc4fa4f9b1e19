/** Opens the `KvServer` when the first instance with a binding starts, and keeps it until the gateway closes. */
import * as Executor from "../../../contract/protocol/Executor.ts"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import type { Pass } from "../secrets/SecretInjector.ts"
import type { KvServer, Options, Version } from "./KvServer.ts"

export class KvAccess {
  readonly #options: Options
  #server: Promise<KvServer | Error> | undefined
  #opened: KvServer | undefined
  #isClosed = false
  #isFinishing = false

  constructor(options: Options) {
    this.#options = options
  }

  /** Rejects with `StartError`. */
  async #open(): Promise<KvServer> {
    if (this.#isClosed) throw new Executor.StartError({ reason: "closed", message: "the node is shutting down" })
    const server = await (this.#server ??= import("./KvServer.ts")
      .then(({ KvServer }) => new KvServer({ ...this.#options, mayRunInline: this.#mayRunInline }).open())
      .catch((error: Error) => error))
    if (!(server instanceof Error)) return this.#opened = server

    this.#server = undefined
    const message = `the node cannot serve key-value bindings: ${server.message}`
    throw new Executor.StartError({ reason: "capacity", message })
  }

  /** Rejects with `StartError`. */
  async issue(version: Version): Promise<Pass> {
    return (await this.#open()).issue(version)
  }

  /** Like `issue`, for the process of a database. */
  async issueOwner(namespace: string): Promise<Pass> {
    return (await this.#open()).issueOwner(namespace)
  }

  /** Reads a small value. Never rejects. */
  get(namespace: string, key: string): Promise<KvLink.Result | KvLink.Oversized> {
    return this.#open().then(
      (server) => server.get(namespace, key),
      ({ message }: Error) => KvLink.failure("unavailable", message)
    )
  }

  /** Whether the instance that was issued this token is of the function, or binds its workflows. */
  hasWorkflowsOf(token: string, name: string): boolean {
    return this.#opened?.hasWorkflowsOf(token, name) === true
  }

  /** Lets no more workflows run without a job, and resolves once those that do have ended. */
  async finishInlineRuns(): Promise<void> {
    this.#isFinishing = true
    await this.#opened?.inlineRuns.whenIdle()
  }

  readonly #mayRunInline: Options["mayRunInline"] = (version) =>
    !this.#isFinishing && this.#options.mayRunInline(version)

  async close(): Promise<void> {
    this.#isClosed = true
    const server = await this.#server
    if (!(server instanceof Error)) server?.close()
  }
}
