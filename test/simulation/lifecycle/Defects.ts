/** Injects defects into background tasks. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Background from "../../../src/library/actor/Background.ts"
import * as Problems from "../../../src/library/actor/Problems.ts"

export class Defects {
  readonly #attempts = new Map<(defect: Effect.Effect<never>) => void, string>()

  /** Implements `Background.Fault`. */
  readonly await = (name: string): Effect.Effect<never> =>
    Effect.callback((resume) => {
      this.#attempts.set(resume, name)
      return Effect.sync(() => this.#attempts.delete(resume))
    })

  readonly layer = Layer.merge(Layer.succeed(Background.Fault, this.await), Problems.layer)

  /** Fails each task under `layer` in turn, and waits until it is reported and runs again. Returns their names. */
  readonly failAll = Effect.gen({ self: this }, function*() {
    yield* Effect.sleep(50)
    const names = [...new Set(this.running)]
    for (const name of names) {
      // A task may have finished in the meantime.
      if (!this.running.includes(name)) continue
      this.inject(name)
      while (!(yield* Problems.list).some(({ subject }) => subject === name)) yield* Effect.sleep(10)
      while (!this.running.includes(name)) yield* Effect.sleep(50)
    }
    return names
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
