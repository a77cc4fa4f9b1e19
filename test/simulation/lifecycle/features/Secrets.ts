/** Rotates the secret that a function uses, and adds and removes others. Every node must be able to decrypt them all, whichever
 * cluster key they were encrypted with. */
import type { Listed } from "../../../../src/platform/secrets/SecretSchemas.ts"
import { type Change, compareKeys, type Feature, pickToRemove, removed, type Target } from "../Feature.ts"

const path = "/system/secrets"
const used = "PASSWORD"

const set = async ({ client, machine }: Target, name: string, value: string): Promise<Change> => {
  await client.send(machine, "PUT", `${path}/${name}`, { value })
  return [name, value]
}

export const secrets: Feature = {
  name: "secrets",
  setUp: async (target, deploy) => {
    const change = await set(target, used, "value-0")
    await deploy("vault", { options: { secrets: { VALUE: used } } })
    return change
  },
  write: async (target, state, { choice, serial }) => {
    const [existing = used] = pickToRemove(state, choice) ?? []
    if (existing === used) return set(target, choice % 3 === 2 ? "SPARE" : used, `value-${serial}`)
    await target.client.send(target.machine, "DELETE", `${path}/${existing}`, {})
    return [existing, removed]
  },
  findProblem: async ({ client, machine }, state, { isPartitioned }) => {
    const listed = await client.read<ReadonlyArray<Listed>>(machine, path)
    const difference = compareKeys(listed?.filter(({ status }) => status === "set").map(({ name }) => name), state)
    if (difference !== undefined || isPartitioned) return difference
    const { body } = await client.request(machine, "/function/vault/env")
    return body === state.get(used) ? undefined : `the function sees ${body}, expected ${state.get(used)}`
  }
}
