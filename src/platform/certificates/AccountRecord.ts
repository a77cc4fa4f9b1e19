/** The catalog record of the cluster's account with an ACME certificate authority (CA). The latest write wins. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"
import { Sealed } from "../secrets/Sealing.ts"

const AccountRecord = Schema.Struct({ directory: Schema.String, key: Sealed })

export const kind: Kind.Kind<typeof AccountRecord.Type> = Kind.make({ name: "acme", schema: AccountRecord })
