/** The catalog record of a secret. No history is kept. The latest write wins, even if it is a removal. */
import * as Schema from "effect/Schema"
import { hash } from "../../library/swim/TextHash.ts"
import * as Kind from "../catalog/Kind.ts"
import { Sealed } from "./Sealing.ts"

const SecretRecord = Schema.Struct({
  name: Schema.String,
  /** Absent if the secret was removed. */
  sealed: Schema.optionalKey(Sealed),
  updatedAt: Schema.Finite,
  /** Present only after a gradual write: the `updatedAt` of the last write that was not gradual. */
  immediateAt: Schema.optionalKey(Schema.Finite)
})
export type SecretRecord = typeof SecretRecord.Type

/** A gateway applies a change gradually only if this time is unchanged, so a node that missed an immediate write still
 * replaces its instances at once. */
const lastImmediateAt = ({ immediateAt, updatedAt }: SecretRecord): number => immediateAt ?? updatedAt

export interface Write {
  readonly name: string
  /** Undefined to remove the secret. */
  readonly sealed: Sealed | undefined
  readonly isGradual: boolean
  readonly now: number
}

/** Returns the record that replaces `previous`. `updatedAt` always increases, even if this node's clock is behind. The
 * step then depends on the ciphertext, so that both sides of a partition are unlikely to choose the same time. */
export const next = (previous: SecretRecord | undefined, { isGradual, name, now, sealed }: Write): SecretRecord => ({
  name,
  updatedAt: previous === undefined || now > previous.updatedAt
    ? now
    : previous.updatedAt + 1 + Math.abs(hash(sealed ?? "")) % 1000,
  ...(sealed === undefined ? {} : { sealed }),
  ...(isGradual && previous !== undefined ? { immediateAt: lastImmediateAt(previous) } : {})
})

export const kind: Kind.Kind<SecretRecord> = Kind.make({
  name: "secret",
  schema: SecretRecord,
  isOver: ({ sealed }) => sealed === undefined,
  toGateway: (record) =>
    record.sealed && { name: record.name, sealed: record.sealed, immediateAt: lastImmediateAt(record) }
})
