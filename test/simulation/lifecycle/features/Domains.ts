/** Adds and removes domains. Every node must route exactly the current ones. */
import type * as DomainSchemas from "../../../../src/platform/api/DomainSchemas.ts"
import { shortLivedHost } from "../Authority.ts"
import { compareKeys, type Feature, pickToRemove, removed } from "../Feature.ts"

const path = "/system/domains"

export const domains: Feature = {
  name: "domains",
  setUp: (_, deploy) => deploy("site"),
  write: async ({ client, machine }, state, { choice, serial }) => {
    const [existing] = pickToRemove(state, choice) ?? []
    if (existing !== undefined) {
      await client.send(machine, "DELETE", path, { domain: existing })
      return [existing, removed]
    }
    const domain = `d${serial}.example.com`
    await client.send(machine, "POST", path, { domain, function: "site" })
    return [domain, "site"]
  },
  findProblem: async ({ client, machine }, state, { isPartitioned }) => {
    const listed = await client.read<ReadonlyArray<DomainSchemas.Domain>>(machine, path)
    for (const [host, owner] of isPartitioned ? [] : state) {
      const { body, status } = await client.driver.request(machine, { method: "GET", path: "/", host, token: "" })
      if (owner === removed ? status !== 404 : body !== `${owner}-v0`) return `${host} returned ${status} ${body}`
    }
    return compareKeys(listed?.map(({ domain }) => domain).filter((domain) => domain !== shortLivedHost), state)
  }
}
