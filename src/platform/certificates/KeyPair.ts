/** Checks that the cluster can store and serve a certificate and its private key. */
import * as Result from "effect/Result"
import * as Pem from "../../os/text/Pem.ts"
import type { Add } from "./CertificateSchemas.ts"
import { iso } from "./CertificateStatus.ts"
import * as HostName from "./HostName.ts"

const maxHosts = 100
/** The maximum combined length of the chain and key. It ensures that the record still fits in a catalog value after
 * encryption and JSON encoding. */
const maxLength = 20_000

export interface KeyPair extends Pem.KeyPair {
  /** The names that can be used as domains, in canonical form. */
  readonly hosts: ReadonlyArray<string>
}

export const parse = ({ chain, key }: Add, now: number): Result.Result<KeyPair, string> =>
  Result.flatMap(Pem.parse(`${chain}\n${key}`), (pair) => {
    const hosts = [...new Set(pair.names.flatMap((name) => Result.getOrUndefined(HostName.parse(name)) ?? []))]
    if (pair.expiresAt <= now) return Result.fail(`the certificate expired at ${iso(pair.expiresAt)}`)
    if (hosts.length === 0) {
      return Result.fail(
        "the certificate has no host name in its subjectAltName extension; expected a DNS name such as shop.example.com"
      )
    }
    if (hosts.length > maxHosts) return Result.fail(`the certificate has more than ${maxHosts} names`)
    return pair.chain.length + pair.key.length > maxLength
      ? Result.fail(`the certificate chain and key together exceed ${maxLength} characters`)
      : Result.succeed({ ...pair, hosts })
  })
