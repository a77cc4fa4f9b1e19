/** Compares a cluster, or one side of a partition, with the model. */
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import { type Client, Violation } from "./Client.ts"
import * as Features from "./Features.ts"
import * as Model from "./Model.ts"

/** Machines that can reach each other, and the data they should have. */
export interface Side {
  machines: ReadonlyArray<number>
  readonly functions: Map<string, Model.Model>
  log: Features.Log
}

/** Every node sees exactly the nodes on its side, and they agree on a master. */
export const membership = (client: Client, { machines }: Side): Promise<void> =>
  client.eventually("membership", [machines], async () => {
    const statuses: Array<Schemas.Status> = []
    for (const machine of machines) {
      const status = await client.read<Schemas.Status>(machine, "/system/status")
      if (status === undefined) return `n${machine} does not respond`
      if (status.members.alive !== machines.length || status.members.suspect > 0) {
        return `n${machine} sees ${JSON.stringify(status.members)}, expected ${machines.length} alive`
      }
      statuses.push(status)
    }
    const masters = [...new Set(statuses.map(({ reign }) => reign?.master))]
    const isAgreed = masters.length === 1 && statuses.some(({ self }) => self === masters[0])
    return isAgreed ? undefined : `the nodes follow the masters ${JSON.stringify(masters)}`
  })

const findDifference = (model: Model.Model, actual: Schemas.Described | undefined): string | undefined => {
  const known = new Map(model.entries.map(({ version }) => [version.id, version.response]))
  const label = (id: string | null | undefined) => known.get(id ?? "") ?? id?.slice(0, 12) ?? "none"
  const compare = (what: string, id: string | null | undefined, expected: Model.Version | undefined) =>
    (id ?? undefined) === expected?.id ? undefined : `the ${what} is ${label(id)}, expected ${label(expected?.id)}`
  const listed = actual?.versions.map(({ version }) => version) ?? []
  const missing = Model.retained(model).find(({ id }) => !listed.includes(id))
  const extra = listed.find((id) => !known.has(id))
  return compare("live version", actual?.aliases["live"], Model.live(model)) ??
    (missing && `${missing.response} is missing`) ??
    (extra && `the removed version ${label(extra)} is listed`) ??
    compare("rollback target", actual?.previous, Model.previous(model))
}

/** Every node lists the expected versions and rollouts. */
export const converged = (client: Client, { functions, machines }: Side): Promise<void> =>
  client.eventually("converged", machines, async (machine) => {
    const status = await client.read<Schemas.Status>(machine, "/system/status")
    if (status === undefined) return `n${machine} does not respond`
    for (const [name, model] of functions) {
      const difference = findDifference(model, await client.read(machine, `/system/functions/${name}`))
      if (difference !== undefined) return `${name} on n${machine}: ${difference}`
      const [actual, expected] = [status.rollout?.[name]?.version, Model.canary(model)]
      if (actual !== expected?.id) {
        return `${name} on n${machine}: the canary is ${actual ?? "none"}, expected ${expected?.response ?? "none"}`
      }
    }
    return undefined
  })

/** Every node agrees with the state of each feature that has been used. */
export const features = async (client: Client, { log, machines }: Side, isPartitioned: boolean): Promise<void> => {
  for (const feature of new Set(log.map(({ feature }) => feature))) {
    await client.eventually("features", machines, async (machine) => {
      const problem = await feature.findProblem({ client, machine }, Features.stateOf(log, feature), { isPartitioned })
      if (problem !== undefined && feature.needsLease === true && await awaitsLease(client, machine)) return undefined
      return problem && `${feature.name} on n${machine}: ${problem}`
    })
  }
}

/** Every retained version is on `min(N, 3)` disks. */
export const replicated = (client: Client, { functions, machines }: Side): Promise<void> =>
  client.eventually("replicated", [...functions.values()].flatMap(Model.retained), async ({ bundle, response }) => {
    const copies = await client.countCopies(machines, bundle)
    const expected = Math.min(machines.length, 3)
    return copies >= expected ? undefined : `${response} has ${copies} of ${expected} copies`
  })

/** Every retained version responds through every node, and a removed function is a 404. */
export const callable = async (client: Client, { functions, machines }: Side): Promise<void> => {
  const targets = [...functions].flatMap(([name, model]) => [
    // Calls without an alias would count toward a rollout's promotion.
    { target: model.rollout.isRunning ? `${name}:live` : name, expected: Model.live(model)?.response },
    ...Model.retained(model).map(({ id, response }) => ({ target: `${name}@${id}`, expected: response }))
  ])
  for (const { expected, target } of targets) {
    for (const machine of machines) {
      // A lone node that cannot reach its seeds does not claim that a function is absent from the cluster.
      const mayBeUnsure = expected === undefined && machines.length === 1
      const { body, status } = await client[mayBeUnsure ? "request" : "retrying"](machine, `/function/${target}`)
      if (mayBeUnsure && status === 503 && body.includes(`"reason":"unavailable"`)) continue
      if (expected === undefined ? status === 404 : status === 200 && body === expected) continue
      throw new Violation(
        "callable",
        `${target} on n${machine} returned ${status} ${body}, expected ${expected ?? 404}`
      )
    }
  }
}

/** Every node runs `version` and no upgrade is in progress. `attempted` is the target of an upgrade that was just requested. */
export const release = (
  client: Client,
  { machines }: Side,
  { attempted, version }: { readonly version: string; readonly attempted?: string }
): Promise<void> =>
  client.eventually("upgradable", machines, async (machine) => {
    const status = await client.read<Schemas.ReleaseStatus>(machine, "/system/release")
    if (status === undefined) return `n${machine} does not respond`
    const { phase = "over", steps = [], to, verdict } = status.release ?? {}
    const isOver = phase === "over" && (attempted === undefined || to === attempted)
    if (isOver && status.running === version) return undefined
    const history = steps.slice(-8).map(({ text }) => `\n    ${text}`).join("")
    const problem =
      `n${machine} runs ${status.running}, expected ${version}; the upgrade to ${to} is ${phase}${history}`
    if (isOver && attempted === version && verdict?.outcome === "returned") throw new Violation("upgradable", problem)
    return problem
  })

/** Whether `doctor` says that work is waiting for nodes that have failed. */
const awaitsLease = async (client: Client, machine: number): Promise<boolean> => {
  const { body } = await client.request(machine, "/system/doctor")
  return /(schedules|some jobs) are waiting for/.test(body) && /n[\d.b]+ has failed/.test(body)
}
