/** Gives each declared domain an address under `.localhost`, which browsers resolve to this computer.
 *
 * Only a host's zone, its last two labels, is replaced, and no two zones get the same name. Subdomains, wildcards and
 * paths therefore match as they do in production. */
import * as HostName from "../../platform/certificates/HostName.ts"
import * as DomainPattern from "../../platform/domains/DomainPattern.ts"
import * as Domains from "../options/Domains.ts"

export interface Alias {
  readonly domain: string
  readonly local: string
}

/** Returns the aliases of some domains. A zone keeps its first name. */
export type DevHosts = (domains: ReadonlyArray<string>) => ReadonlyArray<Alias>

/** Leaves room for a number in a label of 63 characters. */
const maxStemLength = 56

const zoneOf = (domain: string): string =>
  DomainPattern.split(domain).host.replace(/^\*\./, "").split(".").slice(-2).join(".")

export const make = (declared: ReadonlyArray<string>): DevHosts => {
  const names = new Map<string, string>()
  const choose = (zone: string): string => {
    if (HostName.isLocal(`.${zone}`)) return zone

    const taken = new Set(names.values())
    const stem = zone.replace(/\..*/, "").slice(0, maxStemLength)
    let name = `${stem}.localhost`
    for (let count = 2; taken.has(name); count++) name = `${stem}-${count}.localhost`
    return name
  }
  const nameOf = (zone: string): string => {
    const name = names.get(zone) ?? choose(zone)
    names.set(zone, name)
    return name
  }

  const zones = Domains.canonicalize(declared).map(zoneOf).sort()
  for (const zone of [...zones.filter(HostName.isLocal), ...zones]) nameOf(zone)

  return (domains) =>
    Domains.canonicalize(domains).flatMap((domain) => {
      const { host, prefix } = DomainPattern.split(domain)
      const zone = zoneOf(domain)
      // A host at the length limit has no valid alias.
      return Domains.canonicalize([host.slice(0, -zone.length) + nameOf(zone) + prefix])
        .map((local) => ({ domain, local }))
    })
}
