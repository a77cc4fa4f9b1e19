/** Parses `host:port` and `[IPv6]:port`. Callers decide which hosts are valid and whether to allow port 0. PURE. */
import type { Address } from "../swim/Member.ts"

export type Problem = "no-colon" | "no-host" | "no-port" | "needs-brackets" | "invalid-port" | "port-too-large"

/** Parses an address. An IPv6 host is returned without its brackets. */
export const parse = (text: string): Address | Problem => {
  const colon = text.lastIndexOf(":")
  if (colon < 0) return "no-colon"
  const isBracketed = text.startsWith("[") && text[colon - 1] === "]"
  const host = isBracketed ? text.slice(1, colon - 1) : text.slice(0, colon)
  const digits = text.slice(colon + 1)
  if (host === "") return "no-host"
  if (!isBracketed && host.includes(":")) return "needs-brackets"
  if (!/^\d+$/.test(digits)) return digits === "" ? "no-port" : "invalid-port"
  return Number(digits) > 65_535 ? "port-too-large" : { host, port: Number(digits) }
}
