/** Resolves host names, and rotates the list of addresses so that a random address comes first.
 *
 * The system resolver returns them in a fixed order. Without the rotation, members that use the name as their seed would
 * always reach the same peer, and two clusters behind one name would never meet. */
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
      const [first, ...rest] = error === null ? rotate(found, below) : []
      if (first === undefined) callback(error ?? notFound(name), "", 0)
      else if (options.all === true) callback(null, [first, ...rest])
      else callback(null, first.address, first.family)
    })

const rotate = <A>(found: ReadonlyArray<A>, below: (count: number) => number): ReadonlyArray<A> => {
  const start = found.length > 1 ? below(found.length) : 0
  return [...found.slice(start), ...found.slice(0, start)]
}

const notFound = (name: string): NodeJS.ErrnoException =>
  Object.assign(new Error(`no address found for host name ${name}`), { code: "ENOTFOUND" })

export const lookup: Net.LookupFunction = lookupWith(Dns.lookup, (count) => Crypto.randomInt(count))

/** Lists the addresses that a connection to `name` could use. The list is empty if that connection would fail to find any. */
export const addressesOf = (name: string): Promise<ReadonlyArray<string>> =>
  new Promise((resolve) => {
    lookup(name, { all: true, hints: Dns.ADDRCONFIG }, (_error, found) => {
      resolve(Array.isArray(found) ? found.map(({ address }) => address) : [])
    })
  })
