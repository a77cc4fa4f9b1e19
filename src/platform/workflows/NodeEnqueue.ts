/** Lets a node enqueue a workflow's jobs, with the IDs that they would get from a gateway. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Enqueue } from "../../sdk/Handler.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as JobKey from "../jobs/JobKey.ts"
import { Jobs } from "../jobs/Jobs.ts"
import * as QueueRecord from "../jobs/QueueRecord.ts"
import { JobStore } from "../jobs/store/JobStore.ts"

const send = Effect.fnUntraced(function*(...[name, message, options = {}]: Parameters<Enqueue>) {
  const { delayMs, idempotencyKey, onDuplicate, path: url = "" } = options
  const queue = Option.getOrUndefined(yield* (yield* Catalog).value(QueueRecord.kind, name))
  const id = idempotencyKey === undefined
    ? `job-${globalThis.crypto.getRandomValues(Buffer.alloc(16)).toString("hex")}`
    : JobKey.toId(name, idempotencyKey, queue?.clearedAt)
  const body = Buffer.from(JSON.stringify(message))
  const request = { url, headers: [["content-length", String(body.length)]] as const, body: body.toString("base64") }

  const { duplicate } = yield* (yield* Jobs).enqueue({ id, function: name, request, delayMs })
  if (duplicate) onDuplicate?.(Option.getOrUndefined(yield* (yield* JobStore).get(id))?.state)
  return id
})

export const make: Effect.Effect<Enqueue, never, Catalog | Jobs | JobStore> = Effect.map(
  Effect.context<Catalog | Jobs | JobStore>(),
  (context) => (...values) => Effect.runPromiseWith(context)(send(...values))
)
