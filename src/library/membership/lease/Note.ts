/** The messages of the leases that follow the membership. Each carries entries for several leases. */
import * as Schema from "effect/Schema"
import { MemberIdSchema } from "../../swim/Member.ts"
import * as Broadcast from "../Broadcast.ts"
import { Known } from "./Electorate.ts"

const common = { election: Schema.Finite, known: Known }
const vote = { ...common, candidate: Schema.Finite, at: Schema.Finite, fence: Schema.Finite }

/** Entries are plain JSON, so they are sent without encoding. */
export const Entry = Schema.Union([
  Schema.TaggedStruct("Ask", { ...vote, wish: Schema.Literals(["look", "hold", "release"]) }),
  Schema.TaggedStruct("Answer", { ...vote, granted: Schema.Boolean, left: Schema.Finite }),
  /** The sender will never vote again. Its last vote, for `holder`, lasts `left` more milliseconds. */
  Schema.TaggedStruct("Retire", { ...common, holder: Schema.optionalKey(MemberIdSchema), left: Schema.Finite })
])
export type Entry = typeof Entry.Type

export const Note = Broadcast.define({ name: "shoal/lease", schema: Schema.Array(Entry) })

/** The boot IDs of voters that gossip no longer lists, and that an operator has forgotten. */
export const Forgotten = Broadcast.define({
  name: "shoal/lease/forgotten",
  schema: Schema.Array(Schema.Finite),
  urgent: true
})

export const AcceptLoss = Broadcast.define({ name: "shoal/lease/accept-loss", schema: Schema.Null, urgent: true })
