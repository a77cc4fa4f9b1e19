/** Installs, replaces and removes certificates. Every node must have the latest one for each host, and be able to decrypt its key. */
import type { Listed } from "../../../../src/platform/certificates/CertificateSchemas.ts"
import * as Authority from "../Authority.ts"
import { compareKeys, type Feature, pickToRemove, removed } from "../Feature.ts"

const path = "/system/certificates"

/** The state maps each host to its certificate's issuer. */
export const certificates: Feature = {
  name: "certificates",
  write: async ({ client, machine }, state, { choice, serial }) => {
    const [existing] = pickToRemove(state, choice) ?? []
    if (existing !== undefined) {
      await client.send(machine, "DELETE", path, { host: existing })
      return [existing, removed]
    }
    const [host, issuer] = [`tls${choice % 2}.example.net`, `Issuer ${serial}`]
    await client.send(machine, "POST", path, Authority.issueTimeless({ host, issuer }))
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
