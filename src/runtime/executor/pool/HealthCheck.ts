/** Calls an instance's health path, first to admit the instance and then to watch it. Invariants: F2. */
import * as Clock from "../../../os/Clock.ts"
import * as Executor from "../../../platform/functions/protocol/Executor.ts"
import * as HeaderBlock from "../../../platform/functions/protocol/HeaderBlock.ts"

const timeoutMs = 5000
const retryMs = 250
const intervalMs = 5000
const maxFailures = 3
const maxDomains = 8
const maxRedirects = 3
/** A host that no app serves. */
const unknownHost = "shoal-health-check.invalid"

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

/** Resolves to a description of the failure, or to undefined if the instance is healthy.
 *
 * A redirect usually comes from middleware that runs before the health path, so it passes only if no host gets
 * further. A 4xx status does not count as getting further, because that is how apps reject an unknown host. */
const check = async (target: Target, withinMs: number): Promise<string | undefined> => {
  const { hosts } = target
  let error: string | undefined
  let rejection: string | undefined
  let isRedirected = false
  for (const host of hosts) {
    for await (const { outcome, status } of follow(target, host, withinMs)) {
      const isFailure = status === undefined || status >= 500
      if (isFailure && isRedirected && host === "localhost" && await failsUnknownHosts(target, withinMs)) {
        hosts.splice(hosts.indexOf(host), 1)
        return error
      }
      if (status === undefined) return error ?? outcome
      if (status >= 200 && status < 300) return void hosts.unshift(...hosts.splice(hosts.indexOf(host), 1))
      if (isRedirect(status)) isRedirected = true
      else if (status >= 500) error ??= outcome
      else rejection ??= outcome
    }
  }
  return error ?? (isRedirected ? undefined : rejection)
}

/** Some apps reject an unknown host by failing, so their failure for `localhost` says nothing about their health. */
const failsUnknownHosts = async (target: Target, withinMs: number): Promise<boolean> => {
  if (target.hosts.length === 1) return false
  const { status = 500 } = await request(target, { protocol: "http:", host: unknownHost, path: target.path }, withinMs)
  return status >= 500
}

interface Address {
  readonly protocol: string
  readonly host: string
  readonly path: string
}

interface Result {
  readonly outcome: string
  readonly status: number | undefined
  readonly location: string | undefined
}

const isRedirect = (status = 0): boolean => status >= 300 && status < 400
const hrefOf = ({ host, path, protocol }: Address): string => `${protocol}//${host}${path}`
const routeOf = (path: string): string => path.replace(/\/?(?:\?.*)?$/, "")

/** Requests the health path, and follows redirects to the same path under another scheme, another of the function's
 * hosts, or a trailing slash. Every request goes to the instance. */
async function* follow(target: Target, host: string, withinMs: number): AsyncGenerator<Result> {
  let address: Address = { protocol: "http:", host, path: target.path }
  for (let count = 0; count <= maxRedirects; count++) {
    const result = await request(target, address, withinMs)
    const href = hrefOf(address)
    yield count === 0 ? result : { ...result, outcome: `${result.outcome} after a redirect to ${href}` }
    const next = isRedirect(result.status) ? URL.parse(result.location ?? "", href) : null
    if (next === null || next.href === href || !/^https?:$/.test(next.protocol)) return
    if (!target.hosts.includes(next.hostname) || routeOf(next.pathname) !== routeOf(target.path)) return
    address = { protocol: next.protocol, host: next.hostname, path: next.pathname + next.search }
  }
}

const request = ({ clock, instance }: Target, { host, path, protocol }: Address, withinMs: number): Promise<Result> =>
  new Promise((resolve) => {
    const stream = instance.call({
      callId: "health",
      method: "GET",
      url: path,
      headers: HeaderBlock.fromPairs([
        ["host", host],
        ["user-agent", "shoal-health-check"],
        ...protocol === "https:" ? [["x-forwarded-proto", "https"] as const] : []
      ]),
      timeoutMs: withinMs + 1000,
      depth: 0,
      origin: `${protocol}//${host}`,
      client: "127.0.0.1",
      hasBody: false
    })
    let status: number | undefined
    let location: string | undefined
    const settle = (outcome: string): void => {
      cancel()
      resolve({ outcome, status, location })
    }
    const cancel = clock.setTimer(withinMs, () => {
      stream.cancel()
      settle(`did not respond within ${Math.round(withinMs / 1000)} s`)
    })
    stream.onHead = (head) => {
      const text = Buffer.from(head).toString()
      status = Number(/"status":(\d+)/.exec(text)?.[1])
      location = /\["location","([^"]*)"/i.exec(text)?.[1]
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
    if (ended !== undefined) throw new Executor.StartError({ ...ended, reason: ended.kind })
    if (clock.now() < deadline) continue
    const message = `its health check failed: GET ${path} ${failure}\n` +
      "Make that path return a 2xx status, or raise --startup-timeout if the app needs more time."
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
