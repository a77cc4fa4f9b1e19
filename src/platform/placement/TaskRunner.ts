/** Runs a function's commands on the node that has its volume, or else on this node. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as Link from "../../contract/protocol/Link.ts"
import * as TaskLink from "../../contract/protocol/TaskLink.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../library/cluster/PeerClient.ts"
import { LocalGateway } from "./LocalGateway.ts"
import { PlacementRpc } from "./PlacementRpc.ts"

export interface TaskRunner {
  /** Returns the node that runs a version's commands. If a volume's node is down, they fail on this one. */
  readonly nodeOf: (manifest: Link.Version) => Effect.Effect<string>
  /** Runs a command to its end. Interruption stops it. */
  readonly run: (
    run: TaskLink.Run,
    onEvent: (event: TaskLink.Event) => Effect.Effect<void>
  ) => Effect.Effect<TaskLink.Exit>
  /** Returns false if the command no longer reads its input. */
  readonly write: (node: string, input: TaskLink.Input) => Effect.Effect<boolean, PeerClient.Unreachable>
}

export const make = Effect.gen(function*() {
  const { view } = yield* ClusterManager
  const gateway = yield* LocalGateway
  const { call } = yield* PeerClient.make(PlacementRpc)
  const { self } = yield* view
  const nodeOf: TaskRunner["nodeOf"] = ({ name, options }) =>
    Effect.map(view, (current) => (options?.volumes && gateway.index.holderOf(current, name)) ?? self)
  const run: TaskRunner["run"] = Effect.fnUntraced(function*({ _tag, ...request }, onEvent) {
    const id = yield* nodeOf(request.manifest)
    if (id === self) return yield* gateway.tasks.run({ _tag, ...request }, onEvent)
    let exit = TaskLink.failed(`lost its node ${id}`)
    // Without an `Exit`, the connection failed.
    yield* Effect.ignore(call({ id }, (client) =>
      Stream.runForEach(
        client.PlacementRun({ ...request, holder: self }),
        (update) => update._tag === "Exit" ? Effect.sync(() => exit = update) : onEvent(update)
      )))
    return exit
  })
  const write: TaskRunner["write"] = (id, input) =>
    id === self ? gateway.tasks.write(input) : call({ id }, (client) => client.PlacementInput(input))
  return { nodeOf, run, write } satisfies TaskRunner
})
