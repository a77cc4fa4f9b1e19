/** How a group's host interprets the memory reports of its process. */
import { expect, it, onTestFinished, vi } from "vitest"
import { GroupHost } from "../../../../src/runtime/executor/pool/groups/GroupHost.ts"

/** Restarts a member twice beside one that stays, and returns the failures. `mb` is the guess for each of its runs. */
const restartTwice = async (mb: number) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const failures: Array<string> = []
  const worker = {
    mux: { open: () => ({ finished: true, end: () => {} }), listStreams: () => [] },
    ask: async () => "done",
    retired: new Promise(() => {}),
    onReport: (_: object) => {}
  }
  const host = new GroupHost({
    worker: worker as never,
    softMb: 4096,
    separate: (_, cause) => failures.push(cause),
    onUnexplainedFailure: () => {},
    isShort: () => false,
    canSplit: () => false,
    onFailure: ({ cause }) => failures.push(cause),
    onLine: () => {}
  })
  const start = (name: string, version: string) => {
    const spec = { name, version, env: {}, limits: { memoryMb: 128 } }
    const member = host.add({ spec: spec as never, start: "cold" as never, graceMs: 0 })
    void member.init({ began: 0, bundlePath: "bundle.mjs", nice: 0, timeoutMs: 1000 })
    return member
  }
  start("neighbor", "n")
  const guesses: Array<readonly [number, number]> = []
  let weighed = 0
  const audit = async () => {
    worker.onReport({ _tag: "Sizes", sizes: [], guesses, total: mb * guesses.length, weighed })
    await vi.advanceTimersByTimeAsync(2000)
  }
  for (const version of ["a", "b"]) {
    const member = start("shop", version)
    guesses.push([member.member, mb])
    await audit()
    if (member.isClosed) weighed = member.member
    else await member.stop("replaced")
    await vi.advanceTimersByTimeAsync(2000)
    await audit()
  }
  return failures
}

it("replaces a process whose unloaded members still hold their memory", async () => {
  expect(await restartTwice(100)).toEqual(["unloaded versions of shop still hold 200 MiB"])
})

it("does not count the guesses that a member's restart for a suspected leak has proved wrong", async () => {
  expect(await restartTwice(200)).toEqual([])
})
