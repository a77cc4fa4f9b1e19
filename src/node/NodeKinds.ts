/** Lists the kinds of value that the catalog replicates. A test checks that none is missing. */
import * as Schema from "effect/Schema"
import * as Lineage from "../platform/backup/Lineage.ts"
import * as Kind from "../platform/catalog/Kind.ts"
import * as AccountRecord from "../platform/certificates/AccountRecord.ts"
import * as CertificateRecord from "../platform/certificates/CertificateRecord.ts"
import * as OrderRecord from "../platform/certificates/OrderRecord.ts"
import * as DomainRecord from "../platform/domains/DomainRecord.ts"
import * as QueueRecord from "../platform/jobs/QueueRecord.ts"
import * as ScheduleRecord from "../platform/jobs/schedule/ScheduleRecord.ts"
import * as KvEngine from "../platform/kv/engine/EngineRecord.ts"
import * as KvLayout from "../platform/kv/Layout.ts"
import * as KvOldMaster from "../platform/kv/OldMaster.ts"
import * as Maintenance from "../platform/placement/Maintenance.ts"
import * as ProjectRecord from "../platform/projects/ProjectRecord.ts"
import * as RolloutRecord from "../platform/rollout/RolloutRecord.ts"
import * as RemovedKeys from "../platform/secrets/RemovedKeys.ts"
import * as Sealing from "../platform/secrets/Sealing.ts"
import * as SecretRecord from "../platform/secrets/SecretRecord.ts"
import * as TokenRecord from "../platform/tokens/TokenRecord.ts"
import * as UpgradeRecord from "../platform/upgrade/UpgradeRecord.ts"
import * as VolumeRecord from "../platform/volumes/VolumeRecord.ts"

/** The kinds that are declared in code which loads on first use, or that are private to one module. They are registered by
 * name, so they cannot have a `merge` or any other rule: the latest write wins. */
export const withoutRules: ReadonlyArray<string> = [
  "alerts",
  "baselines",
  "dismissals",
  "incidents",
  "machine",
  "offsite",
  "offsiteholds",
  "offsiterestore",
  "offsiterun"
]

export const all: ReadonlyArray<Kind.Known> = [
  AccountRecord.kind,
  CertificateRecord.kind,
  DomainRecord.kind,
  KvEngine.kind,
  KvLayout.kind,
  KvOldMaster.kind,
  Lineage.kind,
  Maintenance.kind,
  OrderRecord.kind,
  ProjectRecord.kind,
  ProjectRecord.pageKind,
  QueueRecord.kind,
  RemovedKeys.kind,
  RolloutRecord.kind,
  ScheduleRecord.kind,
  Sealing.kind,
  SecretRecord.kind,
  TokenRecord.kind,
  UpgradeRecord.kind,
  VolumeRecord.kind,
  ...withoutRules.map((name) => Kind.make({ name, schema: Schema.Unknown }))
]
