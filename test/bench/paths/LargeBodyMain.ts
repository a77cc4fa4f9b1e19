/** Downloads and uploads 2 GiB through a forwarding node, and fails if any process grows by more than 100 MB. The
 * client stalls at the start of each download, so that only backpressure can bound the memory. The upload takes two
 * requests, because a request body is limited to 1 GiB. Requires Linux.
 *
 *     npm run bench -- large-body [worker] [app] [command] */
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import process from "node:process"
import { pipeline } from "node:stream/promises"
import { setTimeout as sleep } from "node:timers/promises"
import { crc32 } from "node:zlib"
import * as Bodies from "../../system/e2e/Bodies.ts"
import * as Site from "../../system/e2e/Site.ts"
import * as Builds from "../Builds.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"

const size = 2 * 2 ** 30
const limitMb = 100
const chunks = Array.from({ length: size / 2 / Bodies.pattern.length }, () => Bodies.pattern)
const crcOf = (parts: ReadonlyArray<Buffer>): number => parts.reduce((crc, chunk) => crc32(chunk, crc), 0)

const download = async (options: Http.RequestOptions): Promise<boolean> => {
  const [response] = await once(Http.get({ ...options, path: `/?size=${size}&piece=${2 ** 20}` }), "response")
  await sleep(2000)
  let crc = 0
  for await (const chunk of response) crc = crc32(chunk, crc)
  return crc === crcOf([...chunks, ...chunks])
}

const upload = async (options: Http.RequestOptions): Promise<boolean> => {
  const request = Http.request({ ...options, method: "POST" })
  const [[response]] = await Promise.all([once(request, "response"), pipeline(chunks, request)])
  return Number(response.resume().headers["x-crc"]) === crcOf(chunks)
}

const readMb = (pid: number, field: "VmRSS" | "VmHWM"): number =>
  Number(new RegExp(`${field}:\\s+(\\d+)`).exec(Fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) * 1024 / 1e6

for (const kind of Bodies.kinds.filter((kind) => process.argv.length === 2 || process.argv.includes(kind))) {
  const { cluster, deploySingle } = await Site.start(2, { entry: Builds.current() })
  try {
    const { forwarded } = await deploySingle(kind, Bodies.write(cluster.folder, kind), ["--body=1GiB", "--timeout=5m"])
    const pids = cluster.nodes.flatMap((node) => ProcessTree.pids(node.process.pid ?? 0))
    const before = pids.map((pid) => readMb(pid, "VmRSS"))
    for (const pid of pids) Fs.writeFileSync(`/proc/${pid}/clear_refs`, "5") // resets the peak
    for (const transfer of [download, upload, upload]) {
      const isIntact = await transfer({ host: "127.0.0.1", port: forwarded.plain, headers: { host: `${kind}.test` } })
      const growth = pids.map((pid, at) => Math.round(readMb(pid, "VmHWM") - (before[at] ?? 0)))
      const verdict = !isIntact ? "wrong checksum" : Math.max(...growth) <= limitMb ? "ok" : "too much memory"
      process.stdout.write(`${kind}, ${transfer.name}: ${verdict}; peak growth by process: ${growth.join(", ")} MB\n`)
      if (verdict !== "ok") process.exitCode = 1
    }
  } finally {
    await cluster.stop()
  }
}
