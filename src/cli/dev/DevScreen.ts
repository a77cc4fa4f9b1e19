/** Prints `shoal dev` events as text or JSON lines. On a terminal, also redraws a live status table below them. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Semaphore from "effect/Semaphore"
import * as Inspect from "../commands/Inspect.ts"
import { Session } from "../Session.ts"
import * as DevView from "./DevView.ts"

export interface DevScreen {
  readonly show: (event: DevView.Event) => Effect.Effect<void>
  /** Displays the latest snapshot, which is undefined if no node responded. */
  readonly update: (
    snapshot: DevView.Snapshot | undefined,
    processes: ReadonlyArray<DevView.Process>
  ) => Effect.Effect<void>
  /** Stops redrawing the table, so that later events are printed below it. */
  readonly close: Effect.Effect<void>
}

const defaultRows = 24

export const make = (json: boolean): Effect.Effect<DevScreen, never, Session> =>
  Effect.gen(function*() {
    const session = yield* Session
    const draws = session.terminal.interactive && !json
    const oneAtATime = (yield* Semaphore.make(1)).withPermits(1)
    const state: { frame: string; snapshot: DevView.Snapshot | undefined } = { frame: "", snapshot: undefined }
    const saves = new Map<string, DevView.Save>()

    const redraw = (lines: ReadonlyArray<string>, frame: string) => {
      // Return to the start of the line first, in case the terminal echoed a keypress.
      const up = state.frame === "" ? "" : `\r\u001b[${state.frame.split("\n").length}A\u001b[J`
      const text = [...lines, ...(frame === "" ? [] : [frame])].map((line) => `${line}\n`).join("")
      state.frame = frame
      return session.print(up + text)
    }
    const show = (event: DevView.Event) => {
      if (event.event === "saved" || event.event === "deployed" || event.event === "broken") {
        saves.set(event.name, event)
      }
      // The table already shows that a new version is starting.
      if (event.event === "saved" && draws) return Effect.void
      return json
        ? session.print(`${Formatter.formatJson(event)}\n`)
        : redraw([DevView.describe(event)], state.frame)
    }
    const update: DevScreen["update"] = (snapshot, processes) =>
      Effect.gen(function*() {
        const events = snapshot === undefined ? [] : DevView.changes(state.snapshot, snapshot)
        const steps = snapshot === undefined ? [] : DevView.stepsSince(state.snapshot, snapshot)
        state.snapshot = snapshot ?? state.snapshot
        if (!draws) return yield* Effect.forEach(events, show, { discard: true })
        // The row count is 0 if the terminal size is unknown.
        const style = { ...Inspect.style(session), height: (session.terminal.rows() || defaultRows) - 1 }
        const frame = DevView.frame(snapshot, processes, style, saves)
        if (frame !== state.frame || steps.length > 0) yield* redraw(steps.map(DevView.describe), frame)
      })
    return {
      show: (event) => oneAtATime(show(event)),
      update: (snapshot, processes) => oneAtATime(update(snapshot, processes)),
      close: oneAtATime(Effect.suspend(() => state.frame === "" ? Effect.void : redraw([state.frame], "")))
    }
  })
