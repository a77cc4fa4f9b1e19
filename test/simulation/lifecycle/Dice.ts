/** Seeded random choices for generating scenarios. */
import { mulberry32 } from "../../../src/testing/World.ts"

export class Dice {
  readonly #next: () => number

  constructor(seed: number) {
    this.#next = mulberry32(seed)
  }

  between(min: number, max: number): number {
    return min + Math.floor(this.#next() * (max - min + 1))
  }

  pick<A>(choices: readonly [A, ...ReadonlyArray<A>]): A {
    return choices[this.between(0, choices.length - 1)] ?? choices[0]
  }

  repeat<A>(min: number, max: number, make: () => A): ReadonlyArray<A> {
    return Array.from({ length: this.between(min, max) }, make)
  }
}
