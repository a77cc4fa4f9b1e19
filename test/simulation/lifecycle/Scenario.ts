/** Generates seeded sequences of routine operations, and shrinks the ones that fail.
 *
 * Steps select machines by index modulo the cluster size, and a step that does not apply is skipped, so every subsequence of a
 * scenario is also a valid scenario. */
import type { ConditionStep } from "./Conditions.ts"
import { Dice } from "./Dice.ts"
import type { Fault } from "./Faults.ts"
import * as Features from "./Features.ts"
import type { VolumeStep } from "./VolumeOperator.ts"

/** A change to one function. `promote` sends traffic to a rollout until the cluster promotes it; `cancel` aborts the rollout. */
export interface Write {
  readonly op: "deploy" | "rollout" | "promote" | "cancel" | "rollback" | "remove"
  readonly name: string
  /** The machine that receives the request. */
  readonly via: number
}

/** A change to one of the `Features`, which interprets `choice`. */
export interface FeatureWrite {
  readonly op: "change"
  readonly feature: string
  readonly choice: number
  readonly via: number
}

export type AnyWrite = Write | FeatureWrite

/** `count` consecutive machines, starting at index `first`. */
export interface Selection {
  readonly first: number
  readonly count: number
}

export type Step =
  | AnyWrite
  | Fault
  | VolumeStep
  | ConditionStep
  /** `migrate` adds machines, then stops all the old ones at once. */
  | { readonly op: "join" | "migrate"; readonly count: number }
  | Selection & { readonly op: "leave" }
  /** Machines reboot together. Disks are replaced one by one, waiting only for `/readyz`. */
  | Selection & { readonly op: "reboot" | "replace-disk"; readonly crash: boolean }
  /** Isolates the selection, writes, and heals. An even `via` writes to the isolated side, an odd one to the rest. */
  | Selection & { readonly op: "partition"; readonly writes: ReadonlyArray<AnyWrite> }
  /** Stops the selection, which misses the writes and possibly an upgrade, then starts it with its old disks. */
  | Selection & {
    readonly op: "outage"
    readonly crash: boolean
    readonly writes: ReadonlyArray<AnyWrite>
    readonly upgrade: boolean
  }
  /** Starts an upgrade and aborts it at whatever stage it has reached. */
  | { readonly op: "interrupted-upgrade"; readonly afterMs: number }
  | { readonly op: "rotate-key" | "upgrade" | "broken-upgrade" | "abort-upgrade" | "finalize" | "call" }

export interface Scenario {
  /** Also seeds the timing of a simulation. */
  readonly seed: number
  readonly size: number
  readonly infrastructure: "processes" | "in-place"
  /** Set if the nodes keep their jobs in a shared database. */
  readonly queue?: "database"
  readonly steps: ReadonlyArray<Step>
}

export const hasFaults = ({ steps }: Scenario): boolean => steps.some(({ op }) => op === "fault")

const functionNames = ["api", "web"] as const
export const maxMachines = 5

const minSteps = 12

/** Returns a few related steps. Independent draws would rarely line up a rollout with its promotion, or an upgrade with its abort. */
const episode = (dice: Dice): ReadonlyArray<Step> => {
  const name = dice.pick(functionNames)
  const write = (...ops: [Write["op"], ...Array<Write["op"]>]): Write => ({
    op: dice.pick(ops),
    name,
    via: dice.between(0, 9)
  })
  const anyWrite = () => write("deploy", "deploy", "deploy", "rollout", "promote", "cancel", "rollback", "remove")
  const select = (max: number): Selection => ({ first: dice.between(0, maxMachines - 1), count: dice.between(1, max) })
  const crash = dice.pick([true, false])
  const partition = (writes: ReadonlyArray<Write>): Step => ({ op: "partition", ...select(2), writes })
  return dice.pick<() => ReadonlyArray<Step>>([
    () => dice.repeat(1, 3, anyWrite),
    () => [write("deploy"), write("rollout"), write("promote", "cancel", "rollback", "deploy")],
    () => [{ op: "join", count: dice.between(1, 2) }],
    () => [{ op: "leave", ...select(3) }],
    () => [{ op: "migrate", count: dice.between(1, 3) }],
    () => [{ op: "replace-disk", ...select(maxMachines), crash }],
    () => [{ op: "reboot", ...select(maxMachines), crash }],
    () => [partition(dice.repeat(2, 4, anyWrite))],
    () => {
      const rival = anyWrite()
      const promotion = { ...write("promote"), via: rival.via + 1 }
      return [write("rollout"), partition(dice.pick([[rival, promotion], [promotion, rival]]))]
    },
    () => [{ op: "rotate-key" }],
    () => [{ op: "upgrade" }, ...dice.repeat(0, 1, (): Step => ({ op: dice.pick(["abort-upgrade", "finalize"]) }))],
    () => [dice.pick<Step>([{ op: "broken-upgrade" }, { op: "interrupted-upgrade", afterMs: dice.between(0, 6000) }])],
    () => [{
      op: "outage",
      ...select(2),
      crash,
      writes: dice.repeat(1, 3, anyWrite),
      upgrade: dice.between(0, 2) === 0
    }],
    () => [{ op: dice.pick(["abort-upgrade", "finalize", "call"]) }]
  ])()
}

/** Generates a scenario that uses only functions. */
export const generateBasic = (seed: number): Scenario => {
  const dice = new Dice(seed)
  const size = dice.pick([1, 2, 3, 3, 3, 4, 5])
  const infrastructure = dice.pick(["processes", "in-place"] as const)
  const steps: Array<Step> = functionNames.map((name, via) => ({ op: "deploy", name, via }))
  while (steps.length < minSteps) steps.push(...episode(dice))
  // Whatever came before, the next upgrade must succeed and be reversible.
  steps.push({ op: "upgrade" }, ...dice.repeat(0, 1, (): Step => ({ op: "abort-upgrade" })))
  return { seed, size, infrastructure, steps }
}

/** Mixes feature writes into a basic scenario. They use their own dice, so that adding a feature leaves the other steps unchanged. */
export const generate = (seed: number): Scenario => {
  const basic = generateBasic(seed)
  const dice = new Dice(-seed)
  const change = ({ name } = dice.pick(Features.all)): FeatureWrite => ({
    op: "change",
    feature: name,
    choice: dice.between(0, 99),
    via: dice.between(0, 9)
  })
  const steps = basic.steps.flatMap((step): ReadonlyArray<Step> =>
    "writes" in step
      ? [{ ...step, writes: [...step.writes, ...dice.repeat(1, 4, change)] }]
      : [step, ...dice.repeat(0, 1, change)]
  )
  return { ...basic, steps: [...Features.all.map((feature) => change(feature)), ...steps] }
}

/** Changes every feature once. A choice of 0 removes something, and 1 adds or replaces something. */
const changeAll = (choice: number, via: number): ReadonlyArray<FeatureWrite> =>
  Features.all.map(({ name }) => ({ op: "change", feature: name, choice, via }))

/** A short scenario for real processes, focused on what simulation cannot cover: ports, directories and signals. */
export const smoke: Scenario = {
  seed: 1,
  size: 2,
  infrastructure: "processes",
  steps: [
    ...changeAll(1, 0),
    { op: "deploy", name: "api", via: 0 },
    { op: "rollout", name: "api", via: 1 },
    {
      op: "partition",
      first: 1,
      count: 1,
      writes: [
        { op: "deploy", name: "api", via: 1 },
        { op: "promote", name: "api", via: 0 },
        ...changeAll(0, 0),
        ...changeAll(1, 1)
      ]
    },
    { op: "rotate-key" },
    { op: "upgrade" },
    { op: "reboot", first: 0, count: 2, crash: true },
    { op: "upgrade" },
    { op: "abort-upgrade" },
    { op: "replace-disk", first: 0, count: 2, crash: true },
    { op: "migrate", count: 1 }
  ]
}

export const formatStep = (step: Step): string =>
  Object.entries(step).map(([field, value]) => {
    if (field === "writes" && "writes" in step) return `[${step.writes.map(formatStep).join("; ")}]`
    return typeof value === "string" ? value : `${field}=${JSON.stringify(value)}`
  }).join(" ")

function* simplifyStep(step: Step): Generator<Step> {
  if ("count" in step && step.count > 1) yield { ...step, count: step.count - 1 }
  if ("crash" in step && step.crash) yield { ...step, crash: false }
  if ("upgrade" in step && step.upgrade) yield { ...step, upgrade: false }
  if ("writes" in step) yield* step.writes.map((_, i) => ({ ...step, writes: step.writes.toSpliced(i, 1) }))
}

function* simplify(scenario: Scenario): Generator<Scenario> {
  const { size, steps } = scenario
  for (let length = Math.ceil(steps.length / 2); length >= 1; length = Math.floor(length / 2)) {
    for (let i = 0; i < steps.length; i += length) yield { ...scenario, steps: steps.toSpliced(i, length) }
  }
  if (size > 1) yield { ...scenario, size: size - 1 }
  for (const [i, step] of steps.entries()) {
    for (const simpler of simplifyStep(step)) yield { ...scenario, steps: steps.with(i, simpler) }
  }
}

/** Simplifies a failing scenario until no simpler one fails. */
export const shrink = async (
  scenario: Scenario,
  fails: (candidate: Scenario) => Promise<boolean>
): Promise<Scenario> => {
  for (const candidate of simplify(scenario)) {
    if (await fails(candidate)) return shrink(candidate, fails)
  }
  return scenario
}
