import { expect, it } from "@effect/vitest"
import * as TaskLimits from "../../../src/os/process/TaskLimits.ts"
import { InstanceLimit } from "../../../src/runtime/executor/pool/InstanceLimit.ts"

const clock = { now: () => 0 }
const limitWith = (files: Record<string, string>, openFiles = 65_536) =>
  new InstanceLimit(clock, true, {
    openFiles,
    measureTasks: () => TaskLimits.measure((path) => files[path] ?? "", () => 200)
  }).get(0)

it("follows the open file limit, and leaves descriptors for connections", () => {
  expect([20, 100, 256, 1024, 65_536].map((files) => limitWith({}, files).max)).toEqual([2, 14, 64, 161, 10_913])
  expect(limitWith({}, Infinity).max).toSatisfy(Number.isSafeInteger)
  expect(limitWith({}).remedy).toContain("LimitNOFILE=")
})

it.each([["0::/a/b", "/sys/fs/cgroup"], ["8:pids:/a/b\n0::/", "/sys/fs/cgroup/pids"]])(
  "follows the fullest cgroup of %j",
  (entry, mount) => {
    const limit = limitWith({
      "/proc/self/cgroup": entry,
      [`${mount}/pids.max`]: "max\n",
      [`${mount}/a/pids.max`]: "2000\n",
      [`${mount}/a/pids.current`]: "1848\n",
      [`${mount}/a/b/pids.max`]: "1000\n",
      [`${mount}/a/b/pids.current`]: "20\n"
    })
    expect(limit.max).toBe(10)
    expect(limit.cause).toContain("2000")
    expect(limit.remedy).toContain("TasksMax=")
  }
)

it("follows the process limit of every user but the machine's root", () => {
  const of = (uid: number, map: string) =>
    limitWith({
      "/proc/self/limits": "Max processes   472   900   processes",
      "/proc/self/status": `Uid:\t${uid}\t${uid}`,
      "/proc/self/uid_map": map,
      "/proc/loadavg": "0.1 0.1 0.1 1/5000 77"
    })
  expect([of(1000, " 0 0 9999").max, of(0, " 0 1000 1").max, of(0, " 0 0 9999").max]).toEqual([20, 20, 10_913])
  expect(of(1000, "").remedy).toContain("ulimit -u")
})

it("counts a handler without isolation as one task, so that a small container can still reserve instances", () => {
  const measureTasks = () => [{ source: "cgroup", limit: 128, used: 30 } as const]
  expect(new InstanceLimit(clock, false, { openFiles: 65_536, measureTasks }).get(0).max).toBe(66)
})

it.each([1, 10])("fills the task limit with instances of %i tasks, and one eviction makes room", (each) => {
  let [running, used, now] = [0, 20, 0]
  const limit = new InstanceLimit({ now: () => now }, true, {
    openFiles: 65_536,
    measureTasks: () => [{ source: "cgroup", limit: 4000, used }]
  })
  while (running < limit.get(running).max) {
    used += each
    now += 1000
    running++
  }
  expect(used).toBeGreaterThan(2980)
  expect(used).toBeLessThanOrEqual(3000)
  limit.recheck(--running)
  expect(limit.get(running).max).toBe(running + 1)
  used -= 120
  limit.recheck(running)
  expect(limit.get(running).max).toBe(running + 10)
})
