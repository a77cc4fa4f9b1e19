/** Generates scenarios of partial failures: nodes that are stale or half broken, but not dead. `FaultOperator` performs
 * them. */
import { Dice } from "./Dice.ts"
import type { AnyWrite, Scenario, Selection, Step } from "./Scenario.ts"

/** The variants of each kind of fault. */
const variants = {
  /** The selection is stopped while the key is rotated and a token is revoked. */
  "missed-rotation": ["old-key"],
  /** The selection is away for this many hours, while its jobs finish or are cancelled. */
  "absence": [2, 25, 200, 2000],
  /** A clock is wrong by this many minutes for a few seconds. */
  "clock-jump": [10, 120, -120],
  "bad-disk": ["nearly-full", "full", "read-only"],
  "damage": ["catalog", "jobs", "rolled-back"],
  "one-way-link": ["one-way"],
  /** Every node stops in turn. `alone` starts only the stalest node, for longer than it waits for its former peers. */
  "restart-order": ["stalest-first", "freshest-first", "alone"],
  /** A job takes its node down on every attempt. */
  "poison-job": ["crash"],
  /** A job outlasts the time that an upgrade gives a node to start. */
  "long-job": ["upgrade"],
  /** The selection loses either its peers or the database, but not both. */
  "split-database": ["no-peers", "no-database"],
  /** Every link has this round trip in milliseconds, with jitter and loss, and the selection has short outages. */
  "slow-link": [30, 90, 200]
} as const

export type Kind = keyof typeof variants

export type Fault<K extends Kind = Kind> = {
  readonly [Each in K]: Selection & {
    readonly op: "fault"
    readonly kind: Each
    readonly variant: typeof variants[Each][number]
    /** Whether the selection starts at the master instead of at `first`. */
    readonly onMaster: boolean
    readonly crash: boolean
    /** Made while the fault lasts. */
    readonly writes: ReadonlyArray<AnyWrite>
  }
}[K]

export const kinds = Object.keys(variants) as [Kind, ...Array<Kind>]

/** The other features have checks that assume a steady clock. */
const features = ["domains", "secrets", "tokens"] as const

/** Each seed starts with the next kind of fault, so that consecutive seeds cover them all. If `only` is given,
 * every fault is of that kind. */
export const generate = (seed: number, only?: Kind): Scenario => {
  const dice = new Dice(seed + 2 ** 30)
  const write = (): AnyWrite =>
    dice.pick<AnyWrite>([
      { op: "change", feature: dice.pick(features), choice: dice.between(0, 99), via: dice.between(0, 9) },
      { op: dice.pick(["deploy", "deploy", "rollback", "remove"]), name: "api", via: dice.between(0, 9) }
    ])
  const fault = (kind: Kind) =>
    ({
      op: "fault",
      kind,
      variant: dice.pick<Fault["variant"]>(variants[kind]),
      first: dice.between(0, 4),
      count: dice.between(1, 2),
      onMaster: dice.pick([true, false]),
      crash: dice.pick([true, false]),
      writes: dice.repeat(1, 3, write)
    }) as Fault
  const routine = (): Step =>
    dice.pick<Step>([
      write(),
      { op: "rotate-key" },
      { op: "reboot", first: dice.between(0, 4), count: dice.between(1, 3), crash: dice.pick([true, false]) },
      { op: "replace-disk", first: dice.between(0, 4), count: 1, crash: false }
    ])
  const first = only ?? kinds[seed % kinds.length] ?? kinds[0]
  const base = {
    seed,
    size: dice.pick([2, 3, 3, 3, 3, 4]),
    infrastructure: dice.pick(["processes", "in-place"] as const)
  }
  const deploy: Step = { op: "deploy", name: "api", via: 0 }
  if (first === "split-database") return { ...base, queue: "database", steps: [deploy, fault(first), fault(first)] }
  const second = only ?? dice.pick(kinds)
  // A long job matters most when no other node can continue the upgrade.
  const smallest = first === "long-job" && dice.pick([true, false]) && { size: 1, infrastructure: "in-place" } as const
  return { ...base, ...smallest, steps: [deploy, fault(first), routine(), fault(second)] }
}
