/** The service behind jobs and data. An instance, `Node.layer` and `TestFunctions.layer` each provide it. */
import * as Context from "effect/Context"
import type { Cancel, Enqueue } from "../Handler.ts"
import type { Transactional } from "../kv/Namespace.ts"
import type { Database } from "../sql/Database.ts"

/** Gives access to the cluster's store and job queue. `Job`, `KvNamespace`, `KvStore` and `SqlDatabase` are built on it. */
export class Platform extends Context.Service<Platform, {
  /** The function that the code runs as, if any. */
  readonly name: string | undefined
  /** The URL of the node. */
  readonly server: string
  /** Opens one of the function's bindings. Without a function, it opens a namespace, such as `shop/ORDERS`. */
  readonly kv: (binding: string) => Transactional
  /** Opens one of the function's SQL databases. Without a function, it opens one by name, such as `shop/sql.DB`. */
  readonly sql: (binding: string) => Database
  /** The same as `context.enqueue`. */
  readonly enqueue: Enqueue
  /** The same as `context.cancel`. */
  readonly cancel: Cancel
}>()("shoal/functions/Platform") {}

/** Lets a host app or a test act as any function. See `layerAs`. */
export class Host extends Context.Service<Host, {
  readonly platformOf: (name: string) => Platform["Service"]
}>()("shoal/functions/Host") {}
