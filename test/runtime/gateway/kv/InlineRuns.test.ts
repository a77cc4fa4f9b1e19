import { describe, expect, it } from "@effect/vitest"
import * as Manifest from "../../../../src/contract/Manifest.ts"
import type * as KvLink from "../../../../src/contract/protocol/KvLink.ts"
import * as WorkflowTicket from "../../../../src/contract/protocol/WorkflowTicket.ts"
import { InlineRuns, type Runner, type Settings } from "../../../../src/runtime/gateway/kv/InlineRuns.ts"
import * as Operations from "../../../../src/sdk/kv/Operations.ts"
import { World } from "../../../../src/testing/World.ts"

const shop: Settings = { name: "shop", limits: Manifest.defaults }
const written = { _tag: "Written", version: "1" } as const
const keyOf = (token: string): string => WorkflowTicket.prefixOf("shop") + token

const commitOf = (_tag: "Delete" | "Put", token: string): KvLink.Commit => ({
  _tag: "Commit",
  namespace: "flows",
  checks: [],
  writes: [{ _tag, namespace: "flows", key: keyOf(token), value: new Uint8Array() }]
})

/** Returns whether the commit was admitted. */
const send = (runner: Runner, commit: KvLink.Commit, result: Operations.Result = written): boolean => {
  const admitted = runner.admit(commit)
  if (admitted._tag === "Commit") runner.settle(admitted, result)
  return admitted._tag === "Commit"
}

const make = () => {
  const world = new World({ seed: 1 })
  const lost: Array<string> = []
  const runs = new InlineRuns({
    clock: { setTimer: (ms, run) => world.after(ms, run) },
    stamp: { id: "n1", bootId: 7 },
    onLost: ({ keys }) => void lost.push(...keys)
  })
  return { world, lost, runs, runner: runs.open(shop, () => true) }
}

describe("an inline run", () => {
  it("gets its node's stamp", () => {
    expect(make().runner.admit(commitOf("Put", "a"))).toMatchObject({
      writes: [{ metadata: `{"id":"n1","bootId":7}` }]
    })
  })

  it.each<[string, Settings, boolean]>([
    ["the function limits its jobs", { ...shop, options: { jobs: { concurrency: 1000 } } }, true],
    ["the function has lowered its concurrency", { ...shop, limits: { ...shop.limits, concurrency: 99 } }, true],
    ["the instance would not get the job", shop, false]
  ])("is refused if %s, although a ticket can still be deleted", (_, settings, takesJobs) => {
    const runner = make().runs.open(settings, () => takesJobs)
    expect([send(runner, commitOf("Put", "a")), send(runner, commitOf("Delete", "a"))]).toEqual([false, true])
  })

  it("is refused while the function has 64 on the node", () => {
    const { runner, runs } = make()
    for (let at = 0; at < 64; at++) expect(send(runner, commitOf("Put", String(at)))).toBe(true)
    const other = runs.open(shop, () => true)
    expect(send(other, commitOf("Put", "a"))).toBe(false)
    send(runner, commitOf("Delete", "0"))
    expect(send(other, commitOf("Put", "a"))).toBe(true)
  })

  it("is reported when its instance stops, if its ticket may exist", () => {
    const { lost, runner, runs } = make()
    const unavailable = Operations.failure("unavailable", "")
    send(runs.open(shop, () => true), commitOf("Put", "elsewhere"))
    for (const token of ["running", "ended", "ending"]) send(runner, commitOf("Put", token))
    send(runner, commitOf("Delete", "ended"))
    send(runner, commitOf("Delete", "ending"), unavailable)
    send(runner, commitOf("Put", "starting"), unavailable)
    send(runner, commitOf("Put", "conflicting"), Operations.failure("condition-failed", ""))

    runner.close()
    expect(lost).toEqual(["running", "ending", "starting"].map(keyOf))
    expect(send(runner, commitOf("Put", "late"))).toBe(false)
  })

  it("is reported once it has outlasted the timeout, and holds up a stop until then", async () => {
    const { lost, runner, runs, world } = make()
    const events: Array<string> = []
    for (const token of ["stuck", "ended"]) send(runner, commitOf("Put", token))
    const idle = runs.whenIdle().then(() => events.push("idle"))
    send(runner, commitOf("Delete", "ended"))

    world.runUntil(shop.limits.timeoutMs)
    await new Promise(setImmediate)
    expect([lost, events]).toEqual([[], []])
    world.runUntil(shop.limits.timeoutMs + 1000)
    await idle
    expect(lost).toEqual([keyOf("stuck")])
  })
})
