/** Adds certificates and ACME accounts to backups, so that a restored cluster need not order new certificates. */
import * as SealedBackup from "../secrets/SealedBackup.ts"
import * as AccountRecord from "./AccountRecord.ts"
import * as CertificateRecord from "./CertificateRecord.ts"

export const sections: ReadonlyArray<SealedBackup.Section> = [
  SealedBackup.section({
    kind: AccountRecord.kind,
    nameOf: ({ directory }) => `ACME account at ${URL.parse(directory)?.host}`,
    sealedOf: ({ key }) => key,
    withSealed: (record, key) => ({ ...record, key })
  }),
  SealedBackup.section({
    kind: CertificateRecord.kind,
    nameOf: ({ host }) => `certificate for ${host}`,
    sealedOf: ({ certificate }) => certificate?.key,
    withSealed: ({ certificate, host }, key) => ({ host, ...(certificate && { certificate: { ...certificate, key } }) })
  })
]
