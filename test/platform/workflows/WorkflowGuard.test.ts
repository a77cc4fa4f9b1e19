import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import * as WorkflowJob from "../../../src/contract/protocol/WorkflowJob.ts"
import * as ProjectWorld from "../projects/ProjectWorld.ts"

const bound = { options: { kv: { FLOWS: true } } }

describe.each([
  ["is down", Effect.succeed(KvLink.failure("unavailable", "no quorum"))],
  ["does not respond", Effect.never]
])("while the store %s", (_, result) => {
  const start = (code: string) => {
    const world = ProjectWorld.make({ kv: { exists: Effect.succeed(true), run: () => result } })
    expect(world.deployAlone("orders", code, bound).status).toBe(200)
    const remove = (more = {}) => world.ask("b", "DELETE", "/system/functions", { functionName: "orders", ...more })
    return { ...world, remove }
  }

  it("a function without workflows can be deployed and removed", () => {
    const { deployAlone, remove } = start("plain")
    expect([deployAlone("orders", "next", bound).status, remove().status]).toEqual([200, 200])
  })

  it("a function with workflows changes only if the loss is accepted", () => {
    const engine = `respond("${WorkflowJob.handledHeader}")`
    const { deployAlone, remove } = start(engine)
    const undecided = { reason: "unavailable", retryable: true, message: expect.stringContaining("--start-empty") }
    expect(deployAlone("orders", "next", bound).body).toMatchObject(undecided)
    expect(remove().body).toMatchObject(undecided)

    expect(deployAlone("orders", `${engine};`, { ...bound, startEmpty: true }).status).toBe(200)
    expect(remove({ startEmpty: true }).status).toBe(200)
  })
})
