/** Looking up host names for connections.
 *
 * Job: gives the addresses behind a name in an order that begins anywhere. The system sorts them by nearness and so puts
 * the host's own first: members that share a name as their seed would each find themselves only, for ever.
 * Boundary: addresses need no look-up; trying one after the other is `node:net`'s. */
import * as Crypto from "node:crypto"
import * as Dns from "node:dns"
import type * as Net from "node:net"

type Resolve = (
  name: string,
  options: Dns.LookupAllOptions,
  callback: (error: NodeJS.ErrnoException | null, found: Array<Dns.LookupAddress>) => void
) => void

export const lookupWith =
  (resolve: Resolve, below: (count: number) => number): Net.LookupFunction => (name, options, callback) =>
    resolve(name, { ...options, all: true }, (error, found) => {
      const [first, ...rest] = error === null ? turned(found, below) : []
      if (first === undefined) callback(error ?? notFound(name), "", 0)
      else if (options.all === true) callback(null, [first, ...rest])
      else callback(null, first.address, first.family)
    })

const turned = <A>(found: ReadonlyArray<A>, below: (count: number) => number): ReadonlyArray<A> => {
  const start = found.length > 1 ? below(found.length) : 0
  return [...found.slice(start), ...found.slice(0, start)]
}

const notFound = (name: string): NodeJS.ErrnoException =>
  Object.assign(new Error(`no address found for host name ${name}`), { code: "ENOTFOUND" })

export const lookup: Net.LookupFunction = lookupWith(Dns.lookup, (count) => Crypto.randomInt(count))
