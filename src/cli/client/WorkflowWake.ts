/** Has a node replace the jobs of unfinished workflow executions, page by page. */
import * as Effect from "effect/Effect"
import { Woken } from "../../platform/api/WorkflowSchemas.ts"
import * as Progress from "../output/Progress.ts"
import * as AdminClient from "./AdminClient.ts"

export interface Filter {
  readonly function?: string | undefined
  readonly namespace?: string | undefined
}

/** Returns the number of executions. */
export const run = (server: URL, filter: Filter, isQuiet: boolean) => {
  let count = 0
  const pages = Effect.gen(function*() {
    let after: string | undefined
    do {
      const page = yield* AdminClient.call(server, "POST /system/workflows/wake", {
        query: { ...filter, after },
        reads: Woken
      })
      count += page.count
      after = page.next ?? undefined
    } while (after !== undefined)
    return count
  })
  return Progress.unless(isQuiet, () => `waking workflows: ${count} executions`, pages)
}
