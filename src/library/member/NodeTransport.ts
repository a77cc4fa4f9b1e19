/** Implements `Transport` with Node.js UDP and TCP sockets. */
import * as Layer from "effect/Layer"
import * as Tcp from "../../os/net/Tcp.ts"
import { datagramOnly, Transport } from "../membership/Transport.ts"
import * as LoopbackOnly from "./LoopbackOnly.ts"
import { compression, datagrams, make } from "./SocketTransport.ts"

export { compression } from "./SocketTransport.ts"

/** Options for `layerWith`. */
export interface Options {
  /** Whether to use only UDP. See `Transport.datagramOnly`. Default: false. */
  readonly datagramOnly?: boolean | undefined
  /** Whether to listen on addresses other than loopback. Anyone who can reach them can join the cluster and read its
   * state, so set it only on a private, encrypted network. Default: false. */
  readonly allowUnencrypted?: boolean | undefined
}

const remedy = "use NodeMember.layer with `keys`, or NodeTransport.layerWith({ allowUnencrypted: true }) " +
  "on a network that is already encrypted"

/** An unencrypted transport for `Membership.layer`. For encryption, use `NodeMember.layer`.
 *
 * @example NodeTransport.layerWith({ allowUnencrypted: true }) */
export const layerWith = (options: Options): Layer.Layer<Transport> =>
  Layer.sync(Transport, () => {
    const transport = options.datagramOnly === true ? datagramOnly({ compression, datagrams }) : make(Tcp.plain)
    return options.allowUnencrypted === true ? transport : LoopbackOnly.restrict(transport, remedy)
  })

/** An unencrypted UDP and TCP transport for `Membership.layer`, which listens only on loopback. */
export const layer: Layer.Layer<Transport> = layerWith({})

/** Like `layer`, but uses only UDP. See `Transport.datagramOnly`. */
export const layerUdp: Layer.Layer<Transport> = layerWith({ datagramOnly: true })
