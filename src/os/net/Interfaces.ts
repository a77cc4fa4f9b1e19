/** Finds a local address by interface name or subnet, so that every machine can use the same configuration. */
import * as Net from "node:net"
import * as Os from "node:os"

type Interfaces = NodeJS.Dict<ReadonlyArray<{ address: string; family: string; scopeid?: number | undefined }>>

/** Returns the first address on an interface (`eth0`) or in a subnet (`10.0.0.0/8`). Prefers IPv4 and skips scoped
 * IPv6 addresses. */
export const find = (place: string, interfaces: Interfaces = Os.networkInterfaces()): string | undefined => {
  const isWithin = place.includes("/") ? within(place) : undefined
  const all = Object.entries(interfaces).flatMap(([name, own]) =>
    isWithin === undefined && name !== place ? [] : own ?? []
  )
  const fit = all.filter(({ address, scopeid }) => !scopeid && isWithin?.(address) !== false)
  return (fit.find(({ family }) => family === "IPv4") ?? fit[0])?.address
}

export const has = (host: string): boolean =>
  Object.values(Os.networkInterfaces()).some((own) => own?.some(({ address }) => address === host))

const familyOf = (address: string) => Net.isIPv6(address) ? "ipv6" : "ipv4"

const within = (network: string) => {
  const [base = "", bits] = network.split("/")
  const list = new Net.BlockList()
  list.addSubnet(base, Number(bits), familyOf(base))
  return (address: string): boolean => familyOf(address) === familyOf(base) && list.check(address, familyOf(address))
}

/** Lists the usable addresses and their interfaces, for error messages. */
export const describe = (interfaces: Interfaces = Os.networkInterfaces()): string =>
  Object.entries(interfaces).flatMap(([name, own]) =>
    (own ?? []).filter(({ scopeid }) => !scopeid).map(({ address }) => `${address} (${name})`)
  ).join(", ")
