/** Parses and validates `--admin-auth`. PURE. */
import { isLoopback } from "../../library/membership/Loopback.ts"
import { choice, type Parser } from "../../library/settings/Setting.ts"
import * as StoredSettings from "../stored/Settings.ts"
import * as IsolationSettings from "./IsolationSettings.ts"
import type { NodeConfig } from "./NodeConfig.ts"

export const parse: Parser<"off" | undefined> = (text, context) =>
  choice({ required: undefined, off: "off" })(StoredSettings.adminAuth(text), context)

/** Explains why a node cannot do without tokens. Every function, and every visitor who can make one fetch a URL, would
 * have full access. */
export const findConflict = (config: NodeConfig): string | undefined => {
  if (config.adminAuth !== "off") return undefined
  if (!isLoopback(config.http.host)) return `must be "required" on a node whose HTTP address is not loopback`
  if ((config.public ?? config.publicTls) !== undefined) return `must be "required" on a node with a public listener`
  return IsolationSettings.resolve(config) === "required"
    ? `must be "required" on a node that isolates functions`
    : undefined
}
