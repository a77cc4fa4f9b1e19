/** The schemas of the cluster's list of machines. PURE. */
import * as Schema from "effect/Schema"

const Word = Schema.String.check(Schema.isPattern(/^[\w[:][\w.:@/%[\]-]{0,299}$/))

/** A machine that `shoal machine add` has set up. It should be running until it is removed. */
export const Machine = Schema.Struct({
  /** The name of its node. */
  name: Word,
  /** The SSH destination with which it was last added. */
  destination: Word,
  /** The node's HTTP address, as seen from the machine. */
  http: Word,
  /** The node's gossip address. */
  address: Word,
  removed: Schema.optionalKey(Schema.Boolean)
})
export type Machine = typeof Machine.Type
