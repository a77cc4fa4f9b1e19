/** The gateway's copy of the cluster's TLS certificates and pending ACME challenges.
 *
 * Lookups only read replicated state, so a handshake can never trigger an ACME order. A private key is decrypted on the
 * first handshake that needs it. */
import type { SecureContext } from "node:tls"
import type { Served } from "../../../platform/certificates/CertificateRecord.ts"
import * as HostName from "../../../platform/certificates/HostName.ts"
import type { Challenge } from "../../../platform/certificates/OrderRecord.ts"
import type { Unsealer } from "../Unsealer.ts"
import type { ValueFeed } from "../ValueFeed.ts"

interface Entry {
  readonly served: Served
  context?: SecureContext | undefined
  /** The previous certificate's context. It stays in use until the new certificate's private key can be decrypted. */
  previous: SecureContext | undefined
}

const canonical = (host: string): string => host.toLowerCase().replace(/\.$/, "")

export class CertificateStore {
  readonly #unsealer: Pick<Unsealer, "open">
  readonly #byHost = new Map<string, Entry>()
  readonly #challenges: ReadonlyMap<string, Challenge>

  constructor(values: ValueFeed, unsealer: Pick<Unsealer, "open">) {
    this.#unsealer = unsealer
    this.#challenges = values.view<Challenge>("order")
    const hosts = new Map<string, string>()
    values.subscribe<Served>("certificate", (record, served) => {
      if (served === undefined) {
        this.#byHost.delete(hosts.get(record) ?? "")
        hosts.delete(record)
        return
      }
      const replaced = this.#byHost.get(served.host)
      hosts.set(record, served.host)
      this.#byHost.set(served.host, { served, previous: replaced?.context ?? replaced?.previous })
    })
  }

  /** Returns the context for an SNI name, preferring an exact match to a wildcard. Never rejects. */
  async contextFor(servername: string): Promise<SecureContext | undefined> {
    const entry = HostName.lookup(this.#byHost, canonical(servername))
    if (entry === undefined) return undefined
    entry.context ??= this.#createContext(entry.served)
    if (entry.context !== undefined) entry.previous = undefined
    return entry.context ?? entry.previous
  }

  /** Whether a certificate covers the host, which must not include a port. */
  has(host: string): boolean {
    return HostName.lookup(this.#byHost, canonical(host)) !== undefined
  }

  /** Returns the response body for `/.well-known/acme-challenge/TOKEN`. */
  challenge(token: string): string | undefined {
    for (const challenge of this.#challenges.values()) if (challenge.token === token) return challenge.response
    return undefined
  }

  #createContext({ chain, key: sealed }: Served): SecureContext | undefined {
    const key = this.#unsealer.open(sealed)
    if (key === undefined) return undefined
    try {
      return process.getBuiltinModule("node:tls").createSecureContext({ cert: chain, key })
    } catch {
      return undefined // The node that stored the certificate accepted it, but this node's OpenSSL is stricter.
    }
  }
}
