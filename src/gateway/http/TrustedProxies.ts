/** Matches addresses against the list of trusted proxies. */
import * as Net from "node:net"
import { isLoopback } from "../../membership/Loopback.ts"
import type * as Caller from "./Caller.ts"

/** `loopback`, `none`, an address, or a network such as `10.0.0.0/8`. */
export type Trusted = ReadonlyArray<string>

/** Size of the result cache. The same proxy addresses recur on every call. */
const maxKnown = 1000

const familyOf = (address: string): "ipv4" | "ipv6" => address.includes(":") ? "ipv6" : "ipv4"

/** By default, proxies on loopback addresses are trusted, except for their `X-Forwarded-Host` header. Many proxies pass
 * that header through from the client unchecked. */
export const trust = (trusted: Trusted | undefined): Caller.Trust => {
  const list = new Net.BlockList()
  const trustsLoopback = trusted?.includes("loopback") ?? true
  for (const one of trusted ?? []) {
    if (one === "loopback" || one === "none") continue
    const [address = "", bits] = one.split("/")
    if (bits === undefined) list.addAddress(address, familyOf(address))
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
    host: trusted !== undefined
  }
}
