/** Separates the settings that should be the same on every machine from those that describe one machine. PURE. */
import * as Record from "effect/Record"
import * as Redacted from "effect/Redacted"
import type { Row } from "../../library/settings/Setting.ts"
import type { NodeConfig } from "./NodeConfig.ts"
import { type Key, rows, settings } from "./SettingTable.ts"

/** The flags whose values identify one machine. */
export const perMachine = ["name", "bind", "advertise", "join", "rpc", "data", "tag", "members-file"] as const

const notCompared = new Set<string>([...perMachine, "http", "public", "public-tls", "data-dir", "release"])
const needsPublicListener = /^(?:acme-|admin-domain|trust-proxy)/

const textOf = (value: unknown): string => {
  if (Redacted.isRedacted(value)) {
    // A database may have a user, or a proxy, for each machine.
    return `the database ${URL.parse(String(Redacted.value(value)))?.pathname.slice(1) ?? ""}`
  }
  if (Array.isArray(value)) return value.map(textOf).sort().join(", ")
  return typeof value === "string" ? value : JSON.stringify(value) ?? ""
}

/** Describes a node's shared settings by flag, without passwords. A setting that is not set is empty, and one that does
 * not apply to the node is missing. */
export const describe = (given: NodeConfig): Readonly<Record<string, string>> => {
  // Nodes of 0.11.0 describe `off` as not set.
  const config = { ...given, isolation: given.isolation === "off" ? undefined : given.isolation }
  const fields = new Map(Object.entries(config))
  const isPublic = (config.public ?? config.publicTls) !== undefined
  return Object.fromEntries(
    Record.toEntries<Key, Row<NodeConfig>>(rows).flatMap(([key, { field = key, inherit }]) => {
      const { flag } = settings[key]
      return notCompared.has(flag) || (!isPublic && needsPublicListener.test(flag))
        ? []
        : [[flag, textOf(inherit === undefined ? fields.get(field) : inherit(config))]]
    })
  )
}
