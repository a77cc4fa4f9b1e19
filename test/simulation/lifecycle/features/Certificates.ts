/** Installs, replaces and removes certificates. Every node must have the latest one for each host, and be able to decrypt its key. */
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import { X509Certificate } from "node:crypto"
import type { Add, Listed } from "../../../../src/platform/certificates/CertificateSchemas.ts"
import * as Certificates from "../../../../src/platform/certificates/CertificateStore.ts"
import * as Inventory from "../../../../src/platform/certificates/Inventory.ts"
import { Sealing } from "../../../../src/platform/secrets/Sealing.ts"
import * as TestCertificates from "../../../platform/certificates/TestCertificates.ts"
import { compareKeys, type Feature, pickToRemove, removed } from "../Feature.ts"

const path = "/system/certificates"

/** Replaces `Certificates.add`, which would reject a real certificate because its dates mean nothing in virtual time. */
const addInVirtualTime = Effect.fnUntraced(function*({ chain, key }: Add) {
  const { issuer, subjectAltName = "" } = new X509Certificate(chain)
  const host = subjectAltName.replace("DNS:", "")
  const sealed = yield* (yield* Sealing).seal(Redacted.make(key))
  const certificate = { chain: "", key: sealed, issuer: issuer.replace("CN=", ""), installedAt: 0, expiresAt: 4e12 }
  yield* Inventory.updateCertificate(host, () => certificate)
  return { hosts: [host], expiresAt: "", pending: yield* Inventory.follow(host) }
})

/** The state maps each host to its certificate's issuer. */
export const certificates: Feature = {
  name: "certificates",
  services: Effect.gen(function*() {
    const context = yield* Effect.context<Certificates.Dependencies>()
    const add = (pem: Add) => Effect.provideContext(addInVirtualTime(pem), context)
    return { certificates: { ...yield* Certificates.make({}), add } }
  }),
  write: async ({ client, machine }, state, { choice, serial }) => {
    const [existing] = pickToRemove(state, choice) ?? []
    if (existing !== undefined) {
      await client.send(machine, "DELETE", path, { host: existing })
      return [existing, removed]
    }
    const [host, issuer] = [`tls${choice % 2}.example.net`, `Issuer ${serial}`]
    await client.send(machine, "POST", path, TestCertificates.create([issuer, host]))
    return [host, issuer]
  },
  findProblem: async ({ client, machine }, state) => {
    const all = await client.read<ReadonlyArray<Listed>>(machine, path)
    const listed = all?.filter(({ source }) => source === "manual")
    const wrong = listed?.find(({ host, issuer, status }) => status !== "valid" || issuer !== state.get(host))
    return wrong === undefined
      ? compareKeys(listed?.map(({ host }) => host), state)
      : `${wrong.host} is ${wrong.status} and from ${wrong.issuer}, expected ${state.get(wrong.host)}`
  }
}
