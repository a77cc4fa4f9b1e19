/** Sends an instance's queries to its gateway, on a connection of their own, because they can take seconds. */
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import type * as SqlLink from "../../contract/protocol/SqlLink.ts"
import { Lane } from "../kv/Client.ts"
import type { Credentials } from "../kv/Connection.ts"
import * as Binding from "./Binding.ts"
import type { Database } from "./Database.ts"
import { type Code, SqlError } from "./SqlError.ts"

const maxSent = 256

export class SqlClient {
  readonly #lane: Lane<SqlLink.Query, KvLink.Found | SqlLink.Failure>

  constructor(credentials: Credentials) {
    this.#lane = new Lane(credentials, maxSent)
  }

  get isBusy(): boolean {
    return this.#lane.isBusy
  }

  close(): void {
    this.#lane.close()
  }

  open(binding: string): Database {
    const head = { _tag: "Query", namespace: binding } as const
    return Binding.make((body) =>
      new Promise<KvLink.Found | { readonly _tag: "Failure"; readonly reason: string; readonly message: string }>(
        (resolve) => this.#lane.send(head, body, resolve)
      ).then((result) => {
        if (result._tag === "Failure") throw new SqlError(result.reason as Code, result.message)
        return result.value
      })
    )
  }
}
