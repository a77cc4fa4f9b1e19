/** Compares the throughput of two servers with `wrk`. They take turns, so background noise affects both equally. */
import { execFile } from "node:child_process"
import { promisify } from "node:util"
import { LocalCluster } from "../../system/e2e/LocalCluster.ts"
import { median, type Row, row } from "../Row.ts"

export interface Settings {
  readonly rounds: number
  readonly seconds: number
  /** Default: 32. */
  readonly connections?: number
  /** Default: `seconds`. */
  readonly warmUpSeconds?: number
}

/** A benchmark starts and stops its own servers. */
export type Benchmark = (settings: Settings) => Promise<ReadonlyArray<Row>>

export interface Side {
  readonly name: string
  readonly url: string
  readonly host: string
  /** Returns the requests per second, for protocols that `wrk` does not support. */
  readonly measure?: (seconds: number) => Promise<number>
}

export const startCluster = (): Promise<LocalCluster> => LocalCluster.start(1)

const measure = async ({ host, url }: Side, seconds: number, connections: number): Promise<number> => {
  const args = ["-t1", `-c${connections}`, `-d${seconds}s`, "-H", `Host: ${host}`, url]
  const { stdout } = await promisify(execFile)("wrk", args)
  const rate = Number(/Requests\/sec:\s*([\d.]+)/.exec(stdout)?.[1])
  if (!(rate > 0) || /Non-2xx|Socket errors/.test(stdout)) throw new Error(`requests to ${url} failed:\n${stdout}`)
  return rate
}

export const compare = async (subject: Side, control: Side, settings: Settings): Promise<Row> => {
  const { connections = 32, rounds, seconds, warmUpSeconds = seconds } = settings
  const samples = new Map<Side, Array<number>>([[subject, []], [control, []]])
  // Round 0 is the warm-up.
  for (let round = 0; round <= rounds; round++) {
    for (const side of round % 2 === 0 ? [subject, control] : [control, subject]) {
      const duration = round === 0 ? warmUpSeconds : seconds
      const rate = await (side.measure?.(duration) ?? measure(side, duration, connections))
      if (round > 0) samples.get(side)?.push(rate)
    }
  }
  return row(subject.name, "1/s", samples.get(subject) ?? [], {
    name: control.name,
    p50: median(samples.get(control) ?? [])
  })
}
