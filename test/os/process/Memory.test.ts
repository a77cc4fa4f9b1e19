import { assert, describe, it } from "@effect/vitest"
import * as Memory from "../../../src/os/process/Memory.ts"

const MiB = 2 ** 20
const meminfo = (totalMb: number, availableMb: number, swapMb = 0) =>
  `MemTotal:       ${totalMb * 1024} kB\nMemFree:  1024 kB\nMemAvailable:   ${availableMb * 1024} kB\n` +
  `SwapTotal:      ${swapMb * 1024} kB\nSwapFree:       ${swapMb * 1024} kB\n`
const read = (files: Record<string, string>) =>
  Memory.makeReader((path) => ({ "/proc/meminfo": meminfo(8192, 6000), ...files })[path] ?? "")()

describe("Memory", () => {
  it("counts the machine's reclaimable memory and swap", () => {
    assert.deepStrictEqual(read({ "/proc/meminfo": meminfo(960, 700, 512) }), { totalMb: 1472, availableMb: 1212 })
  })

  it("applies the limit of a parent cgroup (v2), without counting its page cache as used", () => {
    const service = "/sys/fs/cgroup/system.slice/shoal.service"
    const reading = read({
      "/proc/self/cgroup": "0::/system.slice/shoal.service/node\n",
      [`${service}/node/memory.max`]: "max\n",
      [`${service}/memory.max`]: `${1024 * MiB}\n`,
      [`${service}/memory.high`]: "max\n",
      [`${service}/memory.stat`]: `anon ${300 * MiB}\nfile ${700 * MiB}\nshmem ${24 * MiB}\nanon_thp ${200 * MiB}\n`
    })
    assert.deepStrictEqual(reading, { totalMb: 1024, availableMb: 700 })
  })

  it("finds a container's limit (v1), whose cgroup is mounted as the root", () => {
    const reading = read({
      "/proc/self/cgroup": "5:pids:/docker/1f\n4:memory:/docker/1f\n0::/\n",
      "/sys/fs/cgroup/memory/memory.limit_in_bytes": `${512 * MiB}\n`,
      "/sys/fs/cgroup/memory/memory.stat": `rss 1\ntotal_cache ${300 * MiB}\ntotal_rss ${200 * MiB}\ntotal_rss_huge 9\n`
    })
    assert.deepStrictEqual(reading, { totalMb: 512, availableMb: 312 })
  })

  it.each([[60, 340], [300, 300]])(
    "counts %d MiB of kernel memory (v1), unless it must be cache",
    (kernelMb, availableMb) => {
      const reading = read({
        "/proc/self/cgroup": "4:memory:/\n",
        "/sys/fs/cgroup/memory/memory.limit_in_bytes": `${1000 * MiB}\n`,
        "/sys/fs/cgroup/memory/memory.kmem.usage_in_bytes": `${kernelMb * MiB}\n`,
        "/sys/fs/cgroup/memory/memory.stat": `total_rss ${600 * MiB}\n`
      })
      assert.deepStrictEqual(reading, { totalMb: 1000, availableMb })
    }
  )

  it("reports the machine's memory if that is scarcer than the cgroup's", () => {
    const reading = read({
      "/proc/meminfo": meminfo(8192, 100),
      "/proc/self/cgroup": "0::/\n",
      "/sys/fs/cgroup/memory.max": `${1024 * MiB}\n`
    })
    assert.deepStrictEqual(reading, { totalMb: 1024, availableMb: 100 })
  })
})
