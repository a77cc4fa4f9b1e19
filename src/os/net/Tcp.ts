/** Connections between nodes. They use TLS 1.3 if the cluster has a key, and plain TCP otherwise.
 *
 * TLS uses a pre-shared key (PSK) derived from the cluster key, and the cluster key's fingerprint is the PSK
 * identity. Certificates are never accepted. Servers accept any key in the keyring. Clients use the primary key and
 * try the other keys if peers reject it, which lets a node recover after missing a key rotation.
 *
 * When a key is removed, connections that use it stay open for `lingerMs`, so that in-flight responses still
 * arrive. Session tickets are disabled because they would let a client reconnect after its key was removed. */
import * as Redacted from "effect/Redacted"
import * as Crypto from "node:crypto"
import * as Net from "node:net"
import * as Tls from "node:tls"
import { lookup } from "./Dns.ts"

interface Address {
  readonly host: string
  readonly port: number
}

type OnRead = (chunk: Uint8Array) => void

export interface Tcp {
  /** Creates a server without starting it. `onConnection` runs only after a successful handshake. */
  readonly createServer: (onConnection: (socket: Net.Socket) => void) => Net.Server
  /** Starts connecting. Writes are buffered until the connection is ready and `onOpen` is called. `onRead`
   * replaces the `data` event with a cheaper callback, whose chunk is valid only until it returns. */
  readonly connect: (to: Address, onOpen?: () => void, onRead?: OnRead) => Net.Socket
  /** The primary key's fingerprint. Callers should replace idle connections when it changes. */
  readonly identity: () => string
}

/** Creates the socket options that read into one buffer. Sockets cannot share it, because a write to a TLS socket may
 * read from that socket synchronously. */
const reading = (bytes: number, onRead: OnRead | undefined): { readonly onread?: Net.OnReadOpts } => {
  if (onRead === undefined) return {}
  const buffer = Buffer.allocUnsafeSlow(bytes)
  const callback = (length: number): boolean => {
    onRead(buffer.subarray(0, length))
    return true
  }
  return { onread: { buffer, callback } }
}

export const plain: Tcp = {
  createServer: (onConnection) => Net.createServer({ noDelay: true }, onConnection),
  connect: ({ host, port }, onOpen, onRead) =>
    Net.connect({ host, port, noDelay: true, lookup, ...reading(64 * 1024, onRead) }, onOpen),
  identity: () => ""
}

export interface Key {
  /** The key's fingerprint. */
  readonly id: string
  readonly psk: Redacted.Redacted<Uint8Array>
}

/** A live view of the keyring, read on every handshake. */
export interface Keys {
  readonly primary: () => Key
  readonly get: (id: string) => Key | undefined
  /** Registers a listener that receives the fingerprint of each removed key. */
  readonly onRemoved: (listener: (id: string) => void) => void
}

/** A rejected incoming connection. */
export interface Refused {
  readonly reason: "unknown-key" | "wrong-key" | "no-key" | "not-tls" | "handshake-timeout" | "handshake"
  readonly remote: string
}

/** TLS delivers one record at a time. */
const recordBytes = 16 * 1024
/** An overloaded peer can take several seconds, and closing its connection would only make it try again. */
const handshakeTimeout = 10_000
export const lingerMs = 5000

/** External pre-shared keys default to SHA-256, so the cipher suite must use it too (RFC 8446, 4.2.11). */
const tlsOptions = {
  minVersion: "TLSv1.3",
  maxVersion: "TLSv1.3",
  ciphers: "TLS_AES_128_GCM_SHA256"
} as const

/** Matches the error codes of a handshake that failed because the two sides share no key. */
export const refusal = /^ERR_(SSL|TLS)|^EPROTO$|CERT|ISSUER|CHAIN/

export const secured = (options: {
  readonly ring: Keys
  readonly onRefused: (refused: Refused) => void
  /** Fallback keys to try if peers reject the primary key. */
  readonly others?: FallbackKeys
  /** Called when a server refuses one of this node's keys. */
  readonly onKeyRefused?: (address: Address, key: string) => void
  /** Looks up an identity that may complete a handshake but is never given a connection. */
  readonly handshakeOnly?: (id: string) => Key | undefined
  readonly lingerMs?: number
}): Tcp => {
  const { onRefused, ring } = options
  const choice = new KeySelector(ring, options.others)
  const open = new SocketsByKey()
  const secureContext = Tls.createSecureContext({ ...tlsOptions, ca: [] })
  ring.onRemoved((id) => {
    setTimeout(() => {
      if (ring.get(id) === undefined) open.close(id)
    }, options.lingerMs ?? lingerMs).unref()
  })
  return {
    identity: () => ring.primary().id,
    createServer: (onConnection) => {
      const offeredKeys = new WeakMap<Tls.TLSSocket, { readonly id: string; readonly known: boolean }>()
      const server = Tls.createServer({
        ...tlsOptions,
        noDelay: true,
        handshakeTimeout,
        secureOptions: Crypto.constants.SSL_OP_NO_TICKET,
        pskCallback: (socket, id) => {
          const key = ring.get(id) ?? options.handshakeOnly?.(id)
          offeredKeys.set(socket, { id, known: key !== undefined })
          return key === undefined ? null : Buffer.from(Redacted.value(key.psk))
        }
      }, (socket) => {
        const identity = offeredKeys.get(socket)?.id ?? ""
        if (ring.get(identity) === undefined) socket.destroy() // a removed key or a handshake-only identity
        else {
          open.add(identity, socket)
          onConnection(socket)
        }
      })
      server.on("tlsClientError", (error: NodeJS.ErrnoException, socket) => {
        const reason = reasonOf(error.code ?? "", offeredKeys.get(socket)?.known)
        if (reason !== undefined) onRefused({ reason, remote: socket.remoteAddress ?? "" })
        if (reason === "handshake-timeout") socket.destroy() // other errors close the socket after a TLS alert
      })
      return server
    },
    connect: ({ host, port }, onOpen, onRead) => {
      const socket = Tls.connect({
        secureContext,
        ...reading(recordBytes, onRead),
        host,
        port,
        lookup,
        servername: "",
        checkServerIdentity: () => new Error("the peer must authenticate with the cluster key, not a certificate"),
        pskCallback: () => {
          const key = choice.key()
          open.add(key.id, socket)
          const onError = ({ code = "" }: NodeJS.ErrnoException) => {
            if (!refusal.test(code)) return
            choice.refused(key.id)
            options.onKeyRefused?.({ host, port }, key.id)
          }
          socket.once("error", onError).once("secureConnect", () => {
            socket.off("error", onError)
            choice.accepted(key.id)
          })
          return { identity: key.id, psk: Redacted.value(key.psk) }
        }
      }, onOpen)
      socket.setNoDelay(true)
      return socket
    }
  }
}

interface FallbackKeys {
  readonly keys: () => ReadonlyArray<Key>
  readonly onAccepted: (id: string) => void
}

/** After a successful handshake, the client does not switch keys for this long. The key is known to work, so a server
 * that rejects it may not belong to the cluster. */
const trustedMs = 60_000

/** Selects the key for outgoing connections. */
class KeySelector {
  readonly #ring: Keys
  readonly #others: FallbackKeys | undefined
  /** The number of consecutive rejections. */
  #turn = 0
  #acceptedAt = -Infinity

  constructor(ring: Keys, others: FallbackKeys | undefined) {
    this.#ring = ring
    this.#others = others
  }

  key(): Key {
    const primary = this.#ring.primary()
    const keys = [primary, ...(this.#others?.keys() ?? []).filter(({ id }) => id !== primary.id)]
    return keys[this.#turn % keys.length] ?? primary
  }

  /** Moves on to the next key. Concurrent rejections of the same key count only once. */
  refused(id: string): void {
    if (id === this.key().id && performance.now() - this.#acceptedAt > trustedMs) this.#turn++
  }

  accepted(id: string): void {
    this.#turn = 0
    this.#acceptedAt = performance.now()
    if (id !== this.#ring.primary().id) this.#others?.onAccepted(id)
  }
}

/** Classifies a failed handshake. Returns undefined if the peer simply disconnected. */
const reasonOf = (code: string, known: boolean | undefined): Refused["reason"] | undefined => {
  if (code === "ECONNRESET" || code === "EPIPE") return undefined
  if (code === "ERR_TLS_HANDSHAKE_TIMEOUT") return "handshake-timeout"
  if (known === false) return "unknown-key"
  if (known === true) return "wrong-key"
  if (code === "ERR_SSL_NO_SUITABLE_SIGNATURE_ALGORITHM") return "no-key"
  return code === "ERR_SSL_HTTP_REQUEST" || code === "ERR_SSL_WRONG_VERSION_NUMBER" ? "not-tls" : "handshake"
}

/** Tracks open sockets by key fingerprint. */
class SocketsByKey {
  readonly #sockets = new Map<string, Set<Net.Socket>>()

  add(id: string, socket: Net.Socket): void {
    const known = this.#sockets.get(id)
    const sockets = known ?? new Set()
    if (known === undefined) this.#sockets.set(id, sockets)
    sockets.add(socket)
    socket.once("close", () => {
      sockets.delete(socket)
      if (sockets.size === 0) this.#sockets.delete(id)
    })
  }

  close(id: string): void {
    for (const socket of this.#sockets.get(id) ?? []) socket.destroy()
  }
}
