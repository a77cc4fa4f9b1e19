import { expect, it } from "@effect/vitest"
import { IdleCores } from "../../../src/os/process/IdleCores.ts"

interface Machine {
  /** The idle share of each core. */
  readonly idle: ReadonlyArray<number>
  readonly allowed?: string
  /** Further files, at a given time. */
  readonly files?: (now: number) => Record<string, string>
}

/** Returns the verdicts at these times. */
const judge = ({ allowed = "0-3", files, idle }: Machine, times = [1000, 1200, 1400]) => {
  let now = 0
  const read = (path: string): string =>
    ({
      "/proc/self/status": `Name:\tnode\nCpus_allowed_list:\t${allowed}\n`,
      "/proc/stat": idle.map((share, cpu) => `cpu${cpu} 1 0 1 ${1 + Math.round(share * now / 10)} 0 0\n`).join(""),
      ...files?.(now)
    })[path] ?? ""
  const cores = new IdleCores(read)
  return times.map((time) => cores.judge(now = time))
}

const version2 = (quota: string, usedCores: number) => (now: number) => ({
  "/proc/self/cgroup": "0::/pod/node\n",
  "/sys/fs/cgroup/pod/cpu.max": `${quota} 100000\n`,
  "/sys/fs/cgroup/pod/cpu.stat": `usage_usec ${usedCores * now * 1000}\n`
})

const version1 = (quota: string, usedCores: number) => (now: number) => ({
  "/proc/self/cgroup": "3:cpuset:/other\n2:cpu,cpuacct:/pod/node\n",
  "/sys/fs/cgroup/cpu/pod/cpu.cfs_quota_us": `${quota}\n`,
  "/sys/fs/cgroup/cpu/pod/cpu.cfs_period_us": "100000\n",
  "/sys/fs/cgroup/cpuacct/pod/cpuacct.usage": `${usedCores * now * 1e6}\n`
})

const unused = [1, 1, 1, 1]

it.for<[string, Machine, string]>([
  ["one idle core", { idle: [0, 0, 0, 1] }, "idle"],
  ["idle time that adds up to half a core", { idle: [0.2, 0.2, 0.2, 0] }, "idle"],
  ["full cores", { idle: [0.1, 0.1, 0.1, 0] }, "busy"],
  ["an idle core outside its affinity", { idle: [0, 0, 1, 0], allowed: "0-1,3" }, "busy"],
  ["a full quota of version 2", { idle: unused, files: version2("100000", 0.9) }, "busy"],
  ["a spare quota of version 2", { idle: unused, files: version2("200000", 0.9) }, "idle"],
  ["no quota of version 2", { idle: unused, files: version2("max", 3) }, "idle"],
  ["a full quota of version 1", { idle: unused, files: version1("100000", 0.9) }, "busy"],
  ["a spare quota of version 1", { idle: unused, files: version1("200000", 0.9) }, "idle"],
  ["no quota of version 1", { idle: unused, files: version1("-1", 3) }, "idle"],
  ["a spare quota on full cores", { idle: [0, 0, 0, 0], files: version2("200000", 0.9) }, "busy"]
])("judges a machine with %s", ([, machine, verdict]) => expect(judge(machine).at(-1)).toBe(verdict))

it("needs two idle windows in a row, and starts over after a pause", () => {
  const [idle, measuring] = ["idle", "measuring"]
  expect(judge({ idle: unused }, [1000, 1200, 1400, 1410, 5000, 5200, 5400]))
    .toEqual([measuring, measuring, idle, idle, measuring, measuring, idle])
})

it("takes a system without counters to be idle", () => expect(judge({ idle: [] }, [1000])).toEqual(["idle"]))
