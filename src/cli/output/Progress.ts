/** Shows a temporary progress line during slow operations, but only when stdout is a terminal. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Session } from "../Session.ts"

const initialDelay = "700 millis"
const clear = "\r\u001b[K"

/** The text of the progress line, or a function that returns the current text on each redraw. */
type Label = string | (() => string)

export const during = <A, E, R>(label: Label, work: Effect.Effect<A, E, R>): Effect.Effect<A, E, R | Session> =>
  Effect.gen(function*() {
    const { print, terminal } = yield* Session
    if (!terminal.interactive) return yield* work
    const began = yield* Clock.currentTimeMillis
    const state = { shown: false }
    const draw = Effect.gen(function*() {
      const seconds = Math.round((yield* Clock.currentTimeMillis) - began) / 1000
      state.shown = true
      const text = `${typeof label === "string" ? label : label()} ... ${seconds.toFixed(0)} s`
      yield* print(`${clear}${text.slice(0, Math.max(0, (terminal.columns() || 80) - 1))}`)
    })
    const drawing = Effect.andThen(
      Effect.sleep(initialDelay),
      Effect.forever(Effect.andThen(draw, Effect.sleep("1 second")))
    )
    return yield* Effect.acquireUseRelease(
      Effect.forkChild(drawing),
      () => work,
      (fiber) => Effect.andThen(Fiber.interrupt(fiber), Effect.suspend(() => state.shown ? print(clear) : Effect.void))
    )
  })

export const unless = <A, E, R>(
  quiet: boolean,
  label: Label,
  work: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R | Session> => quiet ? work : during(label, work)
