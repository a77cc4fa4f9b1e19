/** Matches addresses against the list of trusted proxies. */
import * as Net from "node:net"
import { isLoopback } from "../../../library/membership/Loopback.ts"
import type { Log } from "../Log.ts"
import type * as Caller from "./Caller.ts"

/** `loopback`, `none`, an address, a network such as `10.0.0.0/8`, or the name of a header to trust on the public
 * listeners: `x-forwarded-host` or `x-forwarded-prefix`. */
export type Trusted = ReadonlyArray<string>

/** Size of the result cache. The same proxy addresses recur on every call. */
const maxKnown = 1000

const familyOf = (address: string): "ipv4" | "ipv6" => address.includes(":") ? "ipv6" : "ipv4"

/** Returns the trust for the private listener. By default, proxies on loopback addresses are trusted, except for the
 * forwarded host and prefix. Many proxies pass those headers through from the client unchecked. */
export const trust = (trusted: Trusted | undefined, log?: Log): Caller.Trust => {
  const list = new Net.BlockList()
  const trustsLoopback = trusted?.includes("loopback") ?? true
  for (const one of trusted ?? []) {
    const [address = "", bits] = one.split("/")
    if (Net.isIP(address) === 0) {
      // Some programs read such numbers as octal, so the address is ambiguous.
      const fields = { entry: one, remedy: "write the address in --trust-proxy without leading zeros" }
      if (/[.:]/.test(address)) log?.({ level: "warn", message: "ignoring an invalid trusted proxy", fields })
    } else if (bits === undefined) list.addAddress(address, familyOf(address))
    else list.addSubnet(address, Number(bits), familyOf(address))
  }
  const known = new Map<string, boolean>()
  const check = (address: string): boolean => {
    const trusts = Net.isIP(address) !== 0 &&
      ((trustsLoopback && isLoopback(address)) || list.check(address, familyOf(address)))
    if (known.size >= maxKnown) known.clear()
    known.set(address, trusts)
    return trusts
  }
  return {
    proxy: (address) => known.get(address) ?? check(address),
    host: trusted !== undefined,
    prefix: trusted !== undefined
  }
}

/** Returns the trust for the public listeners. Loopback is not trusted by default, because TCP proxies and tunnels relay
 * headers unchecked. The host and prefix are trusted only on request, because managed load balancers cannot remove
 * them from a visitor's request. Each ignored header is logged once, without its value, which a visitor may control. */
export const trustPublic = (trusted: Trusted | undefined, log: Log): Caller.Trust => {
  const entries = trusted ?? []
  const logged = new Set<string>()
  return {
    proxy: trust(entries).proxy,
    host: entries.includes("x-forwarded-host"),
    prefix: entries.includes("x-forwarded-prefix"),
    onIgnored: (header) => {
      if (logged.has(header)) return
      logged.add(header)
      const remedy = `only if your proxy always sets or removes this header, add ${header} to SHOAL_TRUST_PROXY_HEADERS`
      log({
        level: "warn",
        message: "a public listener ignored a header from a trusted proxy",
        fields: { header, remedy }
      })
    }
  }
}
