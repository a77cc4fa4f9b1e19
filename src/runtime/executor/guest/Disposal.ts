/** Releases a function's Effect layers when its instance stops. */
import process from "node:process"
import * as RouterLink from "../../../contract/protocol/RouterLink.ts"
import * as FunctionScope from "./FunctionScope.ts"
import * as Shutdown from "./Shutdown.ts"

type Dispose = () => unknown

interface State {
  instance?: RouterLink.Instance
  readonly pending: Array<Dispose>
}

const slowMs = 1000
/** Only a function that builds a layer for each call gets this far. */
const maxPending = 1000

const own = FunctionScope.local((): State => ({ pending: [] }))

const cutShort = "the instance stopped before its finalizers had finished, because of process.exit, an uncaught " +
  "error or its --shutdown-grace"

/** Never rejects. The timer keeps the instance alive until the finalizers have finished. */
const run = async (pending: ReadonlyArray<Dispose>): Promise<void> => {
  let hasWarned = false
  const timer = setInterval(() => {
    if (hasWarned) return
    hasWarned = true
    console.warn(
      `a finalizer is still running after ${slowMs} ms. The instance stops without the remaining finalizers when ` +
        "its --shutdown-grace ends"
    )
  }, slowMs)

  for (const result of await Promise.allSettled(pending.map(async (dispose) => dispose()))) {
    if (result.status === "rejected") console.error("a finalizer failed:", result.reason)
  }
  clearInterval(timer)
}

const listen: RouterLink.Instance["onStop"] = (dispose, { unlessHandled } = { unlessHandled: false }) => {
  const { pending } = own()
  const isSkipped = (): boolean => unlessHandled && Shutdown.wasHandled()
  if (pending.length >= maxPending || pending.push(() => isSkipped() || dispose()) > 1) return

  const warn = Shutdown.passive(() => isSkipped() || console.warn(cutShort))
  const stop = async (): Promise<void> => {
    // A group unloads its member, and a function that handles the signal decides when to exit.
    const exits = FunctionScope.current() === undefined && !Shutdown.wasHandled()
    await run(pending)
    process.off("exit", warn)
    if (exits) Shutdown.exitUnlessHandled()
  }
  process.once("SIGTERM", Shutdown.passive(() => void stop()))
  process.on("exit", warn)
}

export const current = (): RouterLink.Instance | undefined => own().instance

/** Call it in the function's scope, before its code loads. */
export const open = (name: string, overrides?: Partial<RouterLink.Instance>): void => {
  own().instance = { name, onStop: listen, ...overrides }
}

/** Lets a function's own copy of Shoal find its instance. */
export const install = (): void => void Object.defineProperty(process, RouterLink.instance, { value: current })
