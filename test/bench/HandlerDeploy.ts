/** Measures `shoal deploy` of a single handler to three nodes: the time until the command exits, and the CPU time of the
 * command and the nodes together.
 *
 * The control is the previous release on a cluster of its own. The two take turns, so that noise affects them equally. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { LocalCluster, shoal } from "../system/e2e/LocalCluster.ts"
import * as PreviousRelease from "../tools/PreviousRelease.ts"
import * as Builds from "./Builds.ts"
import * as ProcessTree from "./functions/ProcessTree.ts"
import { median, type Row, row } from "./Row.ts"

interface Sample {
  readonly ms: number
  readonly cpuMs: number
}

/** These deploys fill the compile cache, and are not counted. */
const warmUps = 3

const deploy = async (cluster: LocalCluster, entry: string, text: string): Promise<Sample> => {
  const [node, file] = [cluster.node("n1"), Path.join(cluster.folder, "hello.js")]
  Fs.writeFileSync(file, `export default () => new Response("${text}")\n`)
  const cpuBefore = ProcessTree.processTime(process.pid)
  const startedAt = performance.now()
  const { code, stderr } = await shoal(["deploy", file, "--server", node.http], { entry })
  const sample = { ms: performance.now() - startedAt, cpuMs: ProcessTree.processTime(process.pid) - cpuBefore }
  if (code !== 0) throw new Error(stderr)
  const { body } = await node.call("/function/hello")
  if (body !== text) throw new Error(`expected "${text}", but got ${body}`)
  return sample
}

export const run = async (
  progress: (line: string) => void,
  { runs = 15 }: { readonly runs?: number }
): Promise<ReadonlyArray<Row>> => {
  const [own, old] = [new Array<Sample>(), new Array<Sample>()]
  const sides = []
  try {
    for (const [entry, samples] of [[Builds.current(), own], [Builds.recorded(), old]] as const) {
      sides.push({ entry, samples, cluster: await LocalCluster.start(3, { entry }) })
    }
    for (let round = -warmUps; round < runs; round++) {
      for (const { cluster, entry, samples } of sides.reverse()) {
        const sample = await deploy(cluster, entry, `edit ${round}`)
        if (round >= 0) samples.push(sample)
      }
      if (round >= 0) progress(`${own[round]?.ms.toFixed(0)} ms; the control took ${old[round]?.ms.toFixed(0)} ms`)
    }
    return ([["time", "ms"], ["cpu-time", "cpuMs"]] as const).map(([name, key]) =>
      row(`handler-deploy.${name}`, "ms", own.map((sample) => sample[key]), {
        name: PreviousRelease.version,
        p50: median(old.map((sample) => sample[key]))
      })
    )
  } finally {
    for (const { cluster } of sides) await cluster.stop()
  }
}
