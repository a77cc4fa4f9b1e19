/** The catalog's record of a queue that was cleared when its function was removed. PURE.
 *
 * Gateways mix `clearedAt` into the ID of a job that has an idempotency key, so earlier keys no longer match. The record
 * is evicted with the oldest removals, after which each key may run once more. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"

export const kind = Kind.make({
  name: "queue",
  schema: Schema.Struct({ clearedAt: Schema.Finite }),
  isOver: () => true,
  toGateway: ({ clearedAt }) => clearedAt
})
