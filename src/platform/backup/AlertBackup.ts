/** Adds the URLs of alerts to backups. Each is an entry of its own, because an entry holds one encrypted value. */
import * as SealedBackup from "../secrets/SealedBackup.ts"
import * as AlertRecord from "./AlertRecord.ts"

export const sections: ReadonlyArray<SealedBackup.Section> = [
  SealedBackup.section({
    kind: AlertRecord.settings,
    entryKind: "webhook",
    nameOf: () => "alert webhook",
    sealedOf: ({ webhook }) => webhook ?? undefined,
    withSealed: (record, webhook, current) => ({ ...record, webhook, heartbeat: current?.heartbeat ?? null })
  }),
  SealedBackup.section({
    kind: AlertRecord.settings,
    entryKind: "heartbeat",
    nameOf: () => "alert heartbeat",
    sealedOf: ({ heartbeat }) => heartbeat ?? undefined,
    withSealed: (_, heartbeat, current = AlertRecord.off) => ({ ...current, heartbeat })
  })
]
