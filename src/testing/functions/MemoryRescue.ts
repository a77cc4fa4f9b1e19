/** Admits inline workflow runs, and gives a job to those that are lost, with the code of a gateway and of its node. */
import { InlineRuns } from "../../runtime/gateway/kv/InlineRuns.ts"
import { Executions } from "../../sdk/workflow/Executions.ts"
import * as Tickets from "../../sdk/workflow/Tickets.ts"
import type { MemoryGateway } from "./MemoryGateway.ts"
import type { MemoryStore } from "./MemoryStore.ts"
import type { Timeline } from "./Timeline.ts"

export const make = ({ now, world }: Timeline, store: MemoryStore, { enqueue }: MemoryGateway): InlineRuns =>
  new InlineRuns({
    clock: { setTimer: (ms, run) => world.after(ms, run) },
    stamp: { id: "test", bootId: 1 },
    onLost: ({ keys, name, namespace }) => {
      const executions = new Executions({ name, namespace, kv: store.open(namespace), enqueue, now })
      void Tickets.rescue(executions, (key) => keys.includes(key))
    }
  })
