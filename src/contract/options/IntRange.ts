/** The schema of an option that is an integer within limits. PURE. */
import * as Schema from "effect/Schema"

/** `expected` describes the range in an error, as in "1 second to 24 hours". */
export const make = ([minimum, maximum]: readonly [number, number], expected: string): Schema.Int =>
  Schema.Int.check(Schema.isBetween({ minimum, maximum }, { message: `expected ${expected}` }))
