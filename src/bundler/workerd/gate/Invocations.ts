/** Counts the app's running invocations, because workerd does not wait for `waitUntil` tasks before it exits.
 *
 * workerd ends an invocation's trace after its last task. A wrapper around the handler would miss the `waitUntil` that
 * `cloudflare:workers` exports. */

const pollMs = 20

let running = 0

interface Onset {
  readonly event: { readonly executionModel?: string }
}

/** A Durable Object's invocation may last until the object is evicted, so it is not counted. */
export const track = ({ event }: Onset): { readonly outcome?: () => void } => {
  if (event.executionModel === "durableObject") return {}
  running++
  return { outcome: () => void running-- }
}

/** Polls, because workerd cancels a request that only waits for another request's promise. The node limits the wait. */
export const awaitIdle = async (): Promise<void> => {
  for (;;) {
    if (running === 0) return
    await new Promise((resolve) => setTimeout(resolve, pollMs))
  }
}
