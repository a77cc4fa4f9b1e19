/** Sends an instance's queries to its gateway, on a connection for each database, because they can take seconds. */
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import type * as SqlLink from "../../contract/protocol/SqlLink.ts"
import { Lane } from "../kv/Client.ts"
import type { Credentials, Request } from "../kv/Connection.ts"
import * as Operations from "../kv/Operations.ts"
import * as Binding from "./Binding.ts"
import type { Database } from "./Database.ts"
import { type Code, SqlError } from "./SqlError.ts"

const maxSent = 256

type Result = KvLink.Found | SqlLink.Failure | Operations.Failure

/** A wrong guess only changes when a query is sent. */
const isSelect = ([sql]: SqlLink.Statement): boolean => /^\s*select\b/i.test(sql)

const isOutage = (result: Result): boolean =>
  result._tag === "Failure" && (result.reason === "unavailable" || result.reason === "overloaded")

const unsent = Operations.failure("overloaded", "the query was not sent, because the database is not responding")

/** A database starts nothing while it commits. So the queries behind a write wait here, and then share one commit with
 * those that follow from its result. */
class QueryLane extends Lane<SqlLink.Query, Result> {
  readonly #writes = new WeakSet<Uint8Array>()
  readonly #sentWrites = new Set<Uint8Array>()

  query(head: SqlLink.Query, body: Uint8Array, isWrite: boolean): Promise<Result> {
    if (isWrite) this.#writes.add(body)
    return new Promise((resolve) =>
      this.send(head, body, (result) => {
        // Otherwise, the held queries would each wait out the outage in turn, and apply long after their calls.
        if (this.#sentWrites.delete(body) && isOutage(result)) this.fail(unsent)
        resolve(result)
      })
    )
  }

  protected override keyOf({ namespace }: SqlLink.Query): string {
    return namespace
  }

  override take(now: number): ReadonlyArray<Request> {
    const taken = this.#sentWrites.size === 0 ? super.take(now) : []
    for (const { value } of taken) if (this.#writes.has(value)) this.#sentWrites.add(value)
    return taken
  }
}

export class SqlClient {
  readonly #credentials: Credentials
  /** By binding. */
  readonly #lanes = new Map<string, QueryLane>()
  #isClosed = false

  constructor(credentials: Credentials) {
    this.#credentials = credentials
  }

  get isBusy(): boolean {
    return this.#lanes.values().some(({ isBusy }) => isBusy)
  }

  close(): void {
    this.#isClosed = true
    for (const lane of this.#lanes.values()) lane.close()
  }

  open(binding: string): Database {
    const head = { _tag: "Query", namespace: binding } as const
    const lane = this.#lanes.get(binding) ?? new QueryLane(this.#credentials, maxSent)
    this.#lanes.set(binding, lane)
    if (this.#isClosed) lane.close()

    return Binding.make(async (body, statements) => {
      const result = await lane.query(head, body, !statements.every(isSelect))
      if (result._tag === "Failure") throw new SqlError(result.reason as Code, result.message)
      return result.value
    })
  }
}
