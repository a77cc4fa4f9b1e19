/** Compares the throughput of two servers with `wrk`. They take turns, so background noise affects both equally. */
import { execFile } from "node:child_process"
import { promisify } from "node:util"
import { median, type Row, row } from "../Row.ts"

export interface Settings {
  readonly rounds: number
  readonly seconds: number
}

/** A benchmark starts and stops its own servers. */
export type Benchmark = (settings: Settings) => Promise<ReadonlyArray<Row>>

export interface Side {
  readonly name: string
  readonly url: string
  readonly host: string
}

const measure = async ({ host, url }: Side, seconds: number): Promise<number> => {
  const { stdout } = await promisify(execFile)("wrk", ["-t1", "-c32", `-d${seconds}s`, "-H", `Host: ${host}`, url])
  const rate = Number(/Requests\/sec:\s*([\d.]+)/.exec(stdout)?.[1])
  if (!(rate > 0) || /Non-2xx|Socket errors/.test(stdout)) throw new Error(`requests to ${url} failed:\n${stdout}`)
  return rate
}

export const compare = async (subject: Side, control: Side, { rounds, seconds }: Settings): Promise<Row> => {
  const samples = new Map<Side, Array<number>>([[subject, []], [control, []]])
  // Round 0 is the warm-up.
  for (let round = 0; round <= rounds; round++) {
    for (const side of round % 2 === 0 ? [subject, control] : [control, subject]) {
      const rate = await measure(side, seconds)
      if (round > 0) samples.get(side)?.push(rate)
    }
  }
  return row(subject.name, "1/s", samples.get(subject) ?? [], {
    name: control.name,
    p50: median(samples.get(control) ?? [])
  })
}
