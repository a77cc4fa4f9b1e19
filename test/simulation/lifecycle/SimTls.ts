/** Stands in for the TLS handshake, which simulated streams lack: two nodes connect only if they share a key. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import type { Refusal } from "../../../src/library/member/MemberSecurity.ts"
import { Keyring, type Ring } from "../../../src/library/membership/Keyring.ts"
import { Transport } from "../../../src/library/membership/Transport.ts"
import * as NodeTrust from "../../../src/node/NodeTrust.ts"
import type { SimNet } from "../../../src/testing/SimNet.ts"

export interface Server {
  readonly ring: Ring
  findProof?: (key: string) => string | undefined
}

export interface Options {
  readonly ip: string
  readonly net: SimNet
  /** The running nodes, by IP address. */
  readonly servers: Map<string, Server>
}

const closedPort = 1

export const layer = ({ ip, net, servers }: Options) =>
  Layer.effectContext(Effect.gen(function*() {
    const [{ ring, use }, transport] = [yield* Keyring, yield* Transport]
    const refusals = yield* Queue.sliding<Refusal>(16)
    const own: Server = { ring }
    servers.set(ip, own)
    const reach = (host: string) => net.isCut(ip, host) || net.isCut(host, ip) ? undefined : servers.get(host)
    const dial: Transport["Service"]["dial"] = Effect.fnUntraced(function*(address, options) {
      const server = reach(address.host)
      const key = [ring.primary(), ...ring.keys()].find(({ id }) => server === undefined || server.ring.get(id))
      if (key === undefined) yield* Queue.offerAll(refusals, ring.keys().map(({ id }) => ({ address, key: id })))
      else if (key !== ring.primary()) yield* Effect.ignore(use(key.id))
      return yield* transport.dial(key === undefined ? { ...address, port: closedPort } : address, options)
    })
    Object.assign(dial, { resolve: transport.dial.resolve })
    return Context.make(Transport, { ...transport, dial, secured: true }).pipe(Context.add(NodeTrust.Handshakes, {
      refusals,
      confirm: ({ address, key }, proof) => Effect.sync(() => reach(address.host)?.findProof?.(key) === proof),
      serve: (findProof) => own.findProof = findProof
    }))
  }))
