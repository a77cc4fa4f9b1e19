/** How a group's host interprets the reports of its process. */
import { describe, expect, it, onTestFinished, vi } from "vitest"
import * as Clock from "../../../../src/os/Clock.ts"
import * as GroupControl from "../../../../src/runtime/executor/channel/GroupControl.ts"
import { GroupHost } from "../../../../src/runtime/executor/pool/groups/GroupHost.ts"

/** Supervises a fake process in virtual time. */
const makeHost = () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const failures: Array<string> = []
  const blamed: Array<string> = []
  const worker = {
    clock: Clock.system,
    host: { launcher: { socketPath: () => "/nonexistent/socket" }, lowerPriority: vi.fn() },
    kill: vi.fn(),
    mux: {
      open: () => ({ finished: true, end: () => {}, assign: (owner: { inflight: number }) => owner.inflight++ }),
      listStreams: () => []
    },
    ask: async () => "done",
    retired: new Promise(() => {}),
    onReport: (_: object) => {}
  }
  const host = new GroupHost({
    worker: worker as never,
    softMb: 4096,
    separate: ({ version }, cause) => blamed.push(`${version}: ${cause}`),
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
  return { blamed, failures, start, worker }
}

/** Restarts a member twice beside one that stays, and returns the failures. `mb` is the guess for each of its runs. */
const restartTwice = async (mb: number) => {
  const { blamed, failures, start, worker } = makeHost()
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
  return [...blamed, ...failures]
}

it("replaces a process whose unloaded members still hold their memory", async () => {
  expect(await restartTwice(100)).toEqual(["unloaded versions of shop still hold 200 MiB"])
})

it("does not count the guesses that a member's restart for a suspected leak has proved wrong", async () => {
  expect(await restartTwice(200)).toEqual([])
})

it.each([
  ["blames a suspect whose memory is free at the second measurement", { total: 20 }, ["s: memory"]],
  ["clears a suspect if the memory is still in use then", {}, []],
  ["does not blame it for memory that a routine audit finds free", { total: 20, isRecheck: false }, []],
  ["does not blame it if another member has been unloaded meanwhile", { total: 20, unloadsOther: true }, []]
])("%s", async (_, second, expected) => {
  const { blamed, start, worker } = makeHost()
  const [suspect, other] = [start("shop", "s"), start("other", "o"), start("neighbor", "n")]
  const report = { _tag: "Sizes", sizes: [], guesses: [[suspect.member, 200]], total: 220, weighed: suspect.member }
  worker.onReport({ ...report, weighed: 0 })
  await vi.advanceTimersByTimeAsync(100)
  worker.onReport(report)
  expect(blamed).toEqual([])

  if ("unloadsOther" in second) await other.stop("idle")
  worker.onReport({ ...report, isRecheck: true, ...second })
  expect(blamed).toEqual(expected)
})

describe("A stalled process", () => {
  const post = { callId: "1", method: "POST", url: "/", headers: [] } as never

  /** Starts a neighbor, and a culprit that has a call in flight. */
  const prepare = () => {
    const host = makeHost()
    const neighbor = host.start("neighbor", "n")
    const culprit = host.start("shop", "s")
    culprit.call(post)
    onTestFinished(async () => void await Promise.all([neighbor.stop("done"), culprit.stop("done")]))
    const stall = (member: number, isOutOfMemory = false): void =>
      host.worker.onReport({ _tag: "Stalled", member, isOutOfMemory, started: 0 })
    return { ...host, culprit, neighbor, stall }
  }

  it("blames no member for native code until a later verdict names one", () => {
    const { blamed, culprit, failures, stall } = prepare()
    stall(GroupControl.noMember)
    expect(blamed).toEqual([])
    stall(culprit.member)
    expect([blamed, failures]).toEqual([["s: blocking"], ["its event loop was blocked"]])
  })

  it("keeps its first culprit", () => {
    const { blamed, culprit, neighbor, stall } = prepare()
    stall(culprit.member)
    stall(neighbor.member)
    expect(blamed).toEqual(["s: blocking"])
  })

  it("keeps running for as long as a call does", async () => {
    const { culprit, stall, worker } = prepare()
    stall(culprit.member)
    await vi.advanceTimersByTimeAsync(600_000)
    expect(culprit).toMatchObject({ isClosed: true, isUnloading: false })
    expect(worker.kill).not.toHaveBeenCalled()
  })

  it("is killed at once if its heap is full", () => {
    const { blamed, culprit, stall, worker } = prepare()
    stall(culprit.member, true)
    expect(blamed).toEqual(["s: memory"])
    expect(worker.kill).toHaveBeenCalledWith({ kind: "out-of-memory", message: "its heap was full" })
  })

  it.each([true, false])("keeps its priority only for a neighbor's call (%s)", (hasCall) => {
    const { culprit, neighbor, stall, worker } = prepare()
    if (hasCall) neighbor.call(post)
    stall(culprit.member)
    expect(worker.host.lowerPriority).toHaveBeenCalledTimes(hasCall ? 0 : 1)
  })
})
