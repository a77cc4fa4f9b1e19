/** Injects defects into the background tasks of simulated nodes. */
import * as Effect from "effect/Effect"

export class Defects {
  readonly #attempts = new Map<(defect: Effect.Effect<never>) => void, string>()

  /** Implements `Background.Fault`. */
  readonly await = (name: string): Effect.Effect<never> =>
    Effect.callback((resume) => {
      this.#attempts.set(resume, name)
      return Effect.sync(() => this.#attempts.delete(resume))
    })

  /** The name of each running task, once for each node that runs it. */
  get running(): ReadonlyArray<string> {
    return [...this.#attempts.values()].sort()
  }

  /** Fails a task on every node. */
  inject(name: string): void {
    for (const [resume] of [...this.#attempts].filter(([, each]) => each === name)) {
      this.#attempts.delete(resume)
      resume(Effect.die(new Error("injected defect")))
    }
  }
}
