/** The addresses of this machine, by network interface or subnet, for configurations that are the same on every machine.
 *
 * Boundary: reads what the system has now; an address that comes later is found at the next start. */
import * as Net from "node:net"
import * as Os from "node:os"

type Interfaces = ReturnType<typeof Os.networkInterfaces>

/** The address of the interface `place` (`eth0`), or the first one within the subnet `place` (`10.0.0.0/8`). IPv4 comes first;
 * addresses that need a zone are left out. */
export const find = (place: string, interfaces: Interfaces = Os.networkInterfaces()): string | undefined => {
  const isWithin = place.includes("/") ? within(place) : undefined
  const all = Object.entries(interfaces).flatMap(([name, own]) =>
    isWithin === undefined && name !== place ? [] : own ?? []
  )
  const fit = all.filter(({ address, scopeid }) => !scopeid && isWithin?.(address) !== false)
  return (fit.find(({ family }) => family === "IPv4") ?? fit[0])?.address
}

const familyOf = (address: string) => Net.isIPv6(address) ? "ipv6" : "ipv4"

const within = (network: string) => {
  const [base = "", bits] = network.split("/")
  const list = new Net.BlockList()
  list.addSubnet(base, Number(bits), familyOf(base))
  return (address: string): boolean => familyOf(address) === familyOf(base) && list.check(address, familyOf(address))
}

/** The addresses that can be found, each with the name of its interface. */
export const describe = (interfaces: Interfaces = Os.networkInterfaces()): string =>
  Object.entries(interfaces).flatMap(([name, own]) =>
    (own ?? []).filter(({ scopeid }) => !scopeid).map(({ address }) => `${address} (${name})`)
  ).join(", ")
