/** The catalog record of a secret. No history is kept. The latest write wins, even if it is a removal. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"
import { Sealed } from "./Sealing.ts"

const SecretRecord = Schema.Struct({
  name: Schema.String,
  /** Absent if the secret was removed. */
  sealed: Schema.optionalKey(Sealed),
  updatedAt: Schema.Finite
})
export type SecretRecord = typeof SecretRecord.Type

export const kind: Kind.Kind<SecretRecord> = Kind.make({
  name: "secret",
  schema: SecretRecord,
  isOver: ({ sealed }) => sealed === undefined,
  toGateway: ({ name, sealed }) => sealed && { name, sealed }
})
