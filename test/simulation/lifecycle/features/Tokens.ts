/** Creates and revokes access tokens. Every node must accept exactly the ones that have not been revoked. */
import type { Created } from "../../../../src/platform/tokens/TokenSchemas.ts"
import { type Feature, pickToRemove, removed } from "../Feature.ts"

const path = "/system/tokens"

/** The state maps each token to its name. */
export const tokens: Feature = {
  name: "tokens",
  write: async ({ client, machine }, state, { choice, serial }) => {
    const existing = pickToRemove(state, choice)
    if (existing !== undefined) {
      await client.send(machine, "DELETE", `${path}/${existing[1]}`, {})
      return [existing[0], removed]
    }
    const { name, token } = await client.send<Created>(machine, "POST", path, { name: `t${serial}`, scope: "read" })
    return [token, name]
  },
  findProblem: async ({ client, machine }, state) => {
    for (const [token, name] of state) {
      const { body, status } = await client.driver.request(machine, { method: "GET", path: "/system/identity", token })
      const isRight = name === removed ? status === 403 : status === 200 && body.includes(`"name":"${name}"`)
      if (!isRight) return `the token ${name} returned ${status} ${body}`
    }
    return undefined
  }
}
