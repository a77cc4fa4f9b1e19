/** Calls an instance's health path, first to admit the instance and then to watch it. Invariants: F2. */
import * as Clock from "../../../library/os/Clock.ts"
import * as Executor from "../../../platform/functions/protocol/Executor.ts"
import * as HeaderBlock from "../../../platform/functions/protocol/HeaderBlock.ts"

const timeoutMs = 5000
const retryMs = 250
const intervalMs = 5000
const maxFailures = 3
const maxDomains = 8

export interface Target {
  readonly clock: Clock.Clock
  readonly instance: Executor.Instance
  readonly path: string
  /** The `Host` headers to try, starting with the one that worked last. See `hostsOf`. */
  readonly hosts: Array<string>
}

/** Many apps reject unknown hosts, and may know only some of their domains, or only localhost. */
export const hostsOf = (domains: ReadonlyArray<string> = []): Array<string> => {
  const hosts = new Set(domains.map((domain) => domain.replace(/^\*/, "www").replace(/\/.*/, "")))
  return [...hosts.values().take(maxDomains), "localhost"]
}

/** Resolves to a description of the failure, or to undefined if the instance is healthy. */
const check = async (target: Target, withinMs: number): Promise<string | undefined> => {
  const { hosts } = target
  let first: string | undefined
  for (const host of hosts) {
    const { failure, hasResponded } = await request(target, host, withinMs)
    if (failure === undefined) return void hosts.unshift(...hosts.splice(hosts.indexOf(host), 1))
    first ??= failure
    if (!hasResponded) break
  }
  return first
}

interface Result {
  readonly failure: string | undefined
  readonly hasResponded: boolean
}

const request = ({ clock, instance, path }: Target, host: string, withinMs: number): Promise<Result> =>
  new Promise((resolve) => {
    const stream = instance.call({
      callId: "health",
      method: "GET",
      url: path,
      headers: HeaderBlock.fromPairs([["host", host], ["user-agent", "shoal-health-check"]]),
      timeoutMs: withinMs + 1000,
      depth: 0,
      origin: `http://${host}`,
      client: "127.0.0.1",
      hasBody: false
    })
    let status: unknown
    const settle = (failure: string): void => {
      cancel()
      const isHealthy = typeof status === "number" && status >= 200 && status < 400
      resolve({ failure: isHealthy ? undefined : failure, hasResponded: status !== undefined })
    }
    const cancel = clock.setTimer(withinMs, () => {
      stream.cancel()
      settle(`did not respond within ${Math.round(withinMs / 1000)} s`)
    })
    stream.onHead = (head) => {
      status = Number(/"status":(\d+)/.exec(Buffer.from(head).toString())?.[1])
    }
    stream.onData = (chunk) => stream.consumed(chunk.length)
    stream.onEnd = () => settle(`returned ${String(status)}`)
    stream.onError = (_, message) => settle(`failed: ${message.split("\n", 1)[0]}`)
    stream.end()
  })

/** Waits until the instance is healthy. Rejects with `StartError` if it exits first, or once `withinMs` has passed. */
export const admit = async (target: Target, withinMs: number): Promise<void> => {
  const { clock, instance, path } = target
  const deadline = clock.now() + withinMs
  for (;;) {
    const failure = await check(target, Math.max(1000, Math.min(timeoutMs, deadline - clock.now())))
    if (failure === undefined) return
    const ended = await Promise.race([instance.exited, Clock.sleep(clock, retryMs)])
    if (ended !== undefined) throw new Executor.StartError({ reason: ended.kind, message: ended.message })
    if (clock.now() < deadline) continue
    const message = `its health check failed: GET ${path} ${failure}\n` +
      "Make that path return a 2xx or 3xx status, or raise --startup-timeout if the app needs more time."
    throw new Executor.StartError({ reason: "crashed", message })
  }
}

/** Checks the instance until it exits, or until it has failed several times in a row, which calls `retire`. */
export const watch = (target: Target, retire: (cause: string) => void): void => {
  const { clock, instance, path } = target
  let hasExited = false
  const next = async (failures: number): Promise<void> => {
    const failure = await check(target, timeoutMs)
    if (hasExited) return
    const count = failure === undefined ? 0 : failures + 1
    if (count < maxFailures) cancel = clock.setTimer(intervalMs, () => void next(count))
    else retire(`its health check failed ${maxFailures} times in a row: GET ${path} ${failure}`)
  }
  let cancel = clock.setTimer(intervalMs, () => void next(0))
  void instance.exited.then(() => {
    hasExited = true
    cancel()
  })
}
