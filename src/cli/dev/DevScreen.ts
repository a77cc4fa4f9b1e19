/** Where `shoal dev` shows what happens: lines that stay, and on a terminal a table below them that is drawn anew.
 *
 * With --json every event is one JSON object per line. Without a terminal every event is a line and there is no table.
 * Boundary: `DevView` has the text; this file moves the cursor. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Semaphore from "effect/Semaphore"
import * as Inspect from "../commands/Inspect.ts"
import { Session } from "../Session.ts"
import * as DevView from "./DevView.ts"

export interface DevScreen {
  readonly show: (event: DevView.Event) => Effect.Effect<void>
  /** The newest look at the cluster; undefined when no node answered. */
  readonly update: (
    snapshot: DevView.Snapshot | undefined,
    processes: ReadonlyArray<DevView.Process>
  ) => Effect.Effect<void>
  /** Takes the table away; later events are lines again. */
  readonly close: Effect.Effect<void>
}

const usualRows = 24

export const make = (json: boolean): Effect.Effect<DevScreen, never, Session> =>
  Effect.gen(function*() {
    const session = yield* Session
    const draws = session.terminal.interactive && !json
    const oneAtATime = (yield* Semaphore.make(1)).withPermits(1)
    const state: { frame: string; snapshot: DevView.Snapshot | undefined } = { frame: "", snapshot: undefined }
    const saves = new Map<string, DevView.Save>()

    const redraw = (lines: ReadonlyArray<string>, frame: string) => {
      // The terminal may have echoed a key: the cursor is not always at the start of its line.
      const up = state.frame === "" ? "" : `\r\u001b[${state.frame.split("\n").length}A\u001b[J`
      const text = [...lines, ...(frame === "" ? [] : [frame])].map((line) => `${line}\n`).join("")
      state.frame = frame
      return session.print(up + text)
    }
    const show = (event: DevView.Event) => {
      if (event.event === "saved" || event.event === "deployed" || event.event === "broken") {
        saves.set(event.name, event)
      }
      // The table has it for as long as it is news.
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
        // A terminal that does not know its size reports 0.
        const style = { ...Inspect.style(session), height: (session.terminal.rows() || usualRows) - 1 }
        const frame = DevView.frame(snapshot, processes, style, saves)
        if (frame !== state.frame || steps.length > 0) yield* redraw(steps.map(DevView.describe), frame)
      })
    return {
      show: (event) => oneAtATime(show(event)),
      update: (snapshot, processes) => oneAtATime(update(snapshot, processes)),
      close: oneAtATime(Effect.suspend(() => state.frame === "" ? Effect.void : redraw([state.frame], "")))
    }
  })
