/** Implements `Transport` with Node.js UDP and TCP sockets. */
import * as Layer from "effect/Layer"
import * as Tcp from "../../os/net/Tcp.ts"
import { datagramOnly, Transport } from "../membership/Transport.ts"
import { compression, datagrams, make } from "./SocketTransport.ts"

export { compression } from "./SocketTransport.ts"

/** An unencrypted UDP and TCP transport for `Membership.layer`. */
export const layer: Layer.Layer<Transport> = Layer.succeed(Transport, make(Tcp.plain))

/** A transport for `Membership.layer` that uses only UDP. See `Transport.datagramOnly`. */
export const layerUdp: Layer.Layer<Transport> = Layer.sync(Transport, () => datagramOnly({ compression, datagrams }))
