/** Measures how long the youngest members take to elect a leader after they lose all the others. */
import { Effect } from "effect"
import { TestClock } from "effect/testing"
import * as Trial from "./Trial.ts"

export interface Options extends Trial.Options {
  readonly left: number
  readonly fault: "killed" | "cut off"
}

/** Returns the virtual seconds until the term that lasts begins, or `Infinity` if there is no single leader. */
export const measure = (options: Options): Effect.Effect<number> =>
  Effect.gen(function*() {
    const trial = yield* Trial.make(options)
    const survivors = trial.names.slice(-options.left)
    const began = yield* Trial.now
    yield* options.fault === "killed"
      ? trial.end("kill", trial.names.slice(0, -options.left))
      : trial.isolate(survivors)
    yield* Trial.until(() => trial.leaders(survivors).length > 0, 300)
    yield* Trial.wait(5)
    const [leader, ...rivals] = trial.leaders(survivors)
    const term = trial.terms.findLast(({ name }) => name === leader)
    return term === undefined || rivals.length > 0 ? Infinity : term.start - began
  }).pipe(Effect.scoped, Effect.provide(TestClock.layer()))
