/** Feeds mutated inputs to a target and counts the outcomes. Fails with the seed and case number if the target
 * throws, leaks memory or uses too much CPU. */
import process from "node:process"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Mutation from "./Mutation.ts"
import type { Target } from "./Targets.ts"

export interface Report {
  readonly name: string
  readonly cases: number
  readonly outcomes: Readonly<Record<string, number>>
  /** Peak memory growth. */
  readonly bytes: number
  readonly millis: number
  readonly failure: string | undefined
}

const sampleEvery = 2048
/** Allows for the garbage from a few thousand small cases. */
export const memoryLimit = 400 * 1024 * 1024

/** CPU time across all threads, in milliseconds. */
const computed = (): number => {
  const { system, user } = process.cpuUsage()
  return (system + user) / 1000
}

const inUse = (): number => {
  const { arrayBuffers, heapUsed } = process.memoryUsage()
  return arrayBuffers + heapUsed
}

const place = (seed: number, number: number, input: Uint8Array): string =>
  `seed ${seed}, case ${number}, ${Buffer.from(input).toString("hex")}`

export interface Options {
  /** Inputs for a target of weight 1. */
  readonly count: number
  readonly seed: number
  /** The CPU limit per case, in milliseconds. Defaults to 1,000 to allow for garbage collection. */
  readonly longest?: number
}

export const fuzz = (target: Target, options: Options): Report => {
  const { longest = 1000 } = options
  const count = Math.ceil(options.count / (target.weight ?? 1))
  const random = Prng.make(options.seed)
  const { corpus, take } = target.make(random)
  const outcomes = new Map<string, number>()
  const before = inUse()
  const start = performance.now()
  let bytes = 0
  let failure: string | undefined
  let cases = 0
  // Reading CPU time costs more than most cases, so only do it for slow ones.
  let spent = computed()
  let looked = start
  while (cases < count && failure === undefined) {
    const input = Mutation.mutate(random, corpus)
    const began = performance.now()
    if (began - looked > longest / 20) {
      spent = computed()
      looked = began
    }
    try {
      const outcome = take(input)
      outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1)
    } catch (error) {
      const what = error instanceof Error ? error.stack ?? error.message : String(error)
      failure = `${place(options.seed, cases, input)}: ${what}`
    }
    const took = performance.now() - began > longest ? computed() - spent : 0
    if (took > longest) failure ??= `${place(options.seed, cases, input)}: computed for ${Math.round(took)} ms`
    cases++
    if (cases % sampleEvery !== 0) continue
    bytes = Math.max(bytes, inUse() - before)
    if (bytes > memoryLimit) failure = `seed ${options.seed}, case ${cases}: ${bytes} bytes more in use`
    if (outcomes.size > 200) failure = `seed ${options.seed}, case ${cases}: reasons are not a bounded set`
  }
  const sorted = [...outcomes].sort((a, b) => b[1] - a[1])
  return {
    name: target.name,
    cases,
    outcomes: Object.fromEntries(sorted),
    bytes,
    millis: performance.now() - start,
    failure
  }
}
