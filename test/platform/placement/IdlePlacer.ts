/** The placer of a node that has no gateway. It starts every version locally, and cannot run commands. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { LocalTasks } from "../../../src/platform/placement/LocalTasks.ts"
import { Placer } from "../../../src/platform/placement/Placer.ts"

const unsupported = () => Effect.die("an idle placer runs no commands")

export const layer = (overrides: Partial<Placer["Service"]> = {}): Layer.Layer<Placer> =>
  Layer.sync(Placer, () => ({
    survey: Effect.succeed([]),
    spread: (starter) => starter,
    warnings: () => Effect.succeed([]),
    findUnsaved: () => Effect.succeed([]),
    handOver: Effect.void,
    tasks: new LocalTasks(),
    peers: { others: () => Effect.succeed([]), restart: () => Effect.succeed({ instances: 0, processes: 0 }) },
    runner: { nodeOf: unsupported, run: unsupported, write: unsupported },
    ...overrides
  }))
