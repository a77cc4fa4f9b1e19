/** Calls an instance's health path, first to admit the instance and then to watch it. Invariants: F2. */
import { setTimeout as sleep } from "node:timers/promises"
import * as Executor from "../functions/protocol/Executor.ts"

const timeoutMs = 5000
const retryMs = 250
export const intervalMs = 5000
const maxFailures = 3

/** Resolves to a description of the failure, or to undefined if the instance is healthy. */
const check = (instance: Executor.Instance, path: string, withinMs: number): Promise<string | undefined> =>
  new Promise((resolve) => {
    const stream = instance.call({
      callId: "health",
      method: "GET",
      url: path,
      headers: [["host", "localhost"], ["user-agent", "shoal-health-check"]],
      timeoutMs: withinMs + 1000,
      depth: 0,
      origin: "http://localhost",
      client: "127.0.0.1",
      hasBody: false
    })
    let status: unknown
    const settle = (failure: string): void => {
      clearTimeout(timer)
      resolve(typeof status === "number" && status >= 200 && status < 400 ? undefined : failure)
    }
    const timer = setTimeout(() => {
      stream.cancel()
      settle(`did not respond within ${Math.round(withinMs / 1000)} s`)
    }, withinMs)
    stream.onHead = (head) => {
      status = Number(/"status":(\d+)/.exec(Buffer.from(head).toString())?.[1])
    }
    stream.onData = (chunk) => stream.consumed(chunk.length)
    stream.onEnd = () => settle(`returned ${String(status)}`)
    stream.onError = (_, message) => settle(`failed: ${message.split("\n", 1)[0]}`)
    stream.end()
  })

/** Waits until the instance is healthy. Rejects with `StartError` if it exits first, or once `withinMs` has passed. */
export const admit = async (instance: Executor.Instance, path: string, withinMs: number): Promise<void> => {
  const deadline = performance.now() + withinMs
  for (;;) {
    const failure = await check(instance, path, Math.max(1000, Math.min(timeoutMs, deadline - performance.now())))
    if (failure === undefined) return
    const ended = await Promise.race([instance.exited, sleep(retryMs, undefined)])
    if (ended !== undefined) throw new Executor.StartError({ reason: ended.kind, message: ended.message })
    if (performance.now() < deadline) continue
    const message = `its health check failed: GET ${path} ${failure}\n` +
      "Make that path return a 2xx or 3xx status, or raise --startup-timeout if the app needs more time."
    throw new Executor.StartError({ reason: "crashed", message })
  }
}

/** Checks the instance until it exits, or until it has failed several times in a row, which calls `retire`. */
export const watch = (
  instance: Executor.Instance,
  path: string,
  { everyMs, retire }: { readonly everyMs: number; readonly retire: (cause: string) => void }
): void => {
  let timer: NodeJS.Timeout | undefined
  let hasExited = false
  const next = async (failures: number): Promise<void> => {
    const failure = await check(instance, path, timeoutMs)
    if (hasExited) return
    const count = failure === undefined ? 0 : failures + 1
    if (count < maxFailures) timer = setTimeout(next, everyMs, count)
    else retire(`its health check failed ${maxFailures} times in a row: GET ${path} ${failure}`)
  }
  timer = setTimeout(next, everyMs, 0)
  void instance.exited.then(() => {
    hasExited = true
    clearTimeout(timer)
  })
}
