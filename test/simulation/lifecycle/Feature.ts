/** Lets a feature take part in the lifecycle test. To add one, implement `Feature` in features/ and list it in `Features.ts`.
 *
 * Scenarios mix the feature's writes with the other steps, including partitions and outages. After every step, every node must agree
 * with the feature's state. */
import type { Client } from "./Client.ts"

/** The state that the acknowledged writes should have left behind. When a partition heals, the later write to each key wins. */
export type State = ReadonlyMap<string, string>

export type Change = readonly [key: string, value: string]

/** The value of a key that was removed. */
export const removed = "removed"

export interface Target {
  readonly client: Client
  readonly machine: number
}

export interface Feature {
  readonly name: string
  /** Runs before the first step. `deploy` adds a function that the other checks then cover too. It responds with `NAME-v0`, or at
   * /env with its variable VALUE. */
  setUp?(target: Target, deploy: (name: string, fields?: object) => Promise<void>): Promise<Change | void>
  /** Makes one change. `choice` is a seeded number from 0 to 99, and `serial` is unique within the scenario. */
  write(target: Target, state: State, options: { readonly choice: number; readonly serial: number }): Promise<Change>
  /** Whether its work may wait while most nodes are out of reach. */
  readonly needsLease?: boolean
  /** Compares one node with the state, and is polled until it finds no problem. During a partition, a function's code may be out
   * of reach. */
  findProblem(target: Target, state: State, options: { readonly isPartitioned: boolean }): Promise<string | undefined>
}

/** Picks an existing key on about every third choice, so that a feature removes less than it adds. */
export const pickToRemove = (state: State, choice: number): Change | undefined => {
  const present = [...state].filter(([, value]) => value !== removed)
  return choice % 3 === 0 ? present[choice / 3 % present.length] : undefined
}

/** Reports a difference between the listed keys and the keys that have not been removed. */
export const compareKeys = (listed: ReadonlyArray<string> | undefined, state: State): string | undefined => {
  const expected = [...state].filter(([, value]) => value !== removed).map(([key]) => key).sort().join(", ")
  const actual = listed?.toSorted().join(", ")
  return actual === expected ? undefined : `it lists [${actual ?? "no response"}], expected [${expected}]`
}
