/** The catalog record of the ACME order for one host name. It holds enough state for another node to finish the order.
 * After a failure, it also holds the backoff state. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"
import { Sealed } from "../secrets/Sealing.ts"

/** An HTTP-01 challenge. Both fields are public. */
const Challenge = Schema.Struct({ token: Schema.String, response: Schema.String })
export type Challenge = typeof Challenge.Type

/** An order that the CA has accepted, and the private key for its certificate. */
const Placed = Schema.Struct({
  directory: Schema.String,
  url: Schema.String,
  key: Sealed,
  challenge: Schema.optionalKey(Challenge)
})
export type Placed = typeof Placed.Type

const Failure = Schema.Struct({
  directory: Schema.String,
  message: Schema.String,
  /** The number of consecutive failures. */
  count: Schema.Int,
  retryAt: Schema.Finite,
  /** The time from the CA's `Retry-After` header. Even a manual renewal must wait until then. */
  limitedUntil: Schema.optionalKey(Schema.Finite)
})
export type Failure = typeof Failure.Type

/** Times are Unix times in milliseconds. */
const OrderRecord = Schema.Struct({
  host: Schema.String,
  /** Increases with every write, so that a node notices when another node has taken over. */
  revision: Schema.Int,
  updatedAt: Schema.Finite,
  /** The node that is working on the order. */
  owner: Schema.optional(Schema.String),
  /** Whether an operator asked for a new certificate. */
  requested: Schema.optional(Schema.Boolean),
  placed: Schema.optional(Placed),
  failure: Schema.optional(Failure)
})
export type OrderRecord = typeof OrderRecord.Type

export type State = Omit<OrderRecord, "host" | "revision" | "updatedAt">

export const isOver = ({ failure, owner, placed, requested }: State): boolean =>
  (owner ?? requested ?? placed ?? failure) === undefined

export const kind: Kind.Kind<OrderRecord> = Kind.make({
  name: "order",
  schema: OrderRecord,
  isOver,
  toGateway: ({ placed }): Challenge | undefined => placed?.challenge
})
