/** Calls an instance's health path, first to admit the instance and then to watch it.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions). */
import * as Lifecycle from "../../../contract/Lifecycle.ts"
import * as Executor from "../../../contract/protocol/Executor.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as Clock from "../../../os/Clock.ts"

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
  /** The hosts that were made up for wildcard domains. */
  readonly guesses: ReadonlySet<string>
}

interface Failure {
  readonly outcome: string
  /** Whether some request got a redirect, which shows that the app is running. */
  readonly isRedirected: boolean
}

/** Many apps reject unknown hosts, and may know only some of their domains, or only localhost. */
export const hostsOf = (domains: ReadonlyArray<string> = []): Pick<Target, "guesses" | "hosts"> => {
  const named = new Set(domains.map((domain) => domain.replace(/\/.*/, "")))
  const hosts = new Set(named.values().map((host) => host.replace(/^\*/, "www")))
  return { hosts: [...hosts.values().take(maxDomains), "localhost"], guesses: hosts.difference(named) }
}

/** Resolves to undefined if the instance is healthy.
 *
 * A redirect usually comes from middleware that runs before the health path, so it passes only if no host gets
 * further. A 4xx status does not count as getting further, because that is how apps reject an unknown host. Nor does
 * any failure for a made-up host. */
const check = async (target: Target, withinMs: number): Promise<Failure | undefined> => {
  const { guesses, hosts } = target
  let error: string | undefined
  let rejection: string | undefined
  let isRedirected = false
  const fail = (outcome: string | undefined) => outcome === undefined ? undefined : { outcome, isRedirected }
  for (const host of hosts) {
    let isGuess = guesses.has(host)
    for await (const { outcome, status } of follow(target, host, withinMs)) {
      const isFailure = status === undefined || status >= 500
      if (isFailure && isRedirected && host === "localhost" && await failsUnknownHosts(target, withinMs)) {
        hosts.splice(hosts.indexOf(host), 1)
        return fail(error)
      }
      if (status !== undefined && status >= 200 && status < 300) {
        return void hosts.unshift(...hosts.splice(hosts.indexOf(host), 1))
      }
      if (isRedirect(status)) [isRedirected, isGuess] = [true, false]
      else if (!isFailure || isGuess) rejection ??= outcome
      else if (status === undefined) return fail(error ?? outcome)
      else error ??= outcome
    }
  }
  return fail(error ?? (isRedirected ? undefined : rejection))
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
      isHealthCheck: true,
      method: "GET",
      url: path,
      headers: HeaderBlock.fromPairs([
        ["host", host],
        ["user-agent", "shoal-health-check"],
        ...protocol === "https:" ? [["x-forwarded-proto", "https"] as const] : []
      ]),
      timeoutMs: withinMs + Lifecycle.maxCpuWaitMs + 1000,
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

/** Waits until the instance is healthy. Rejects with `StartError` if it exits first, or once `withinMs` has passed.
 *
 * If the instance `isEssential`, a redirect is then good enough, because its version may have been deployed under that
 * rule. The result is the failure that was excused. */
export const admit = async (target: Target, withinMs: number, isEssential = false): Promise<string | undefined> => {
  const { clock, instance, path } = target
  const deadline = clock.now() + withinMs
  for (;;) {
    const failure = await check(target, Math.max(1000, Math.min(timeoutMs, deadline - clock.now())))
    if (failure === undefined) return undefined
    const ended = await Promise.race([instance.exited, Clock.sleep(clock, retryMs)])
    if (ended !== undefined) throw new Executor.StartError({ ...ended, reason: ended.kind })
    if (clock.now() < deadline) continue
    if (isEssential && failure.isRedirected) return `GET ${path} ${failure.outcome}`
    const message = `its health check failed: GET ${path} ${failure.outcome}\n` +
      "Make that path return a 2xx status, or raise --startup-timeout if the app needs more time."
    throw new Executor.StartError({ reason: "crashed", message })
  }
}

/** Checks the instance until it exits, or until it has failed several times in a row, which calls `retire`. If
 * `admit` excused a failure, a redirect passes until the instance has been healthy once. `makeClock` times each check. */
export const watch = (
  target: Target,
  retire: (cause: string) => void,
  isExcused = false,
  makeClock = (): Clock.Clock => target.clock
): void => {
  const { clock, instance, path } = target
  let hasExited = false
  let mayRedirect = isExcused
  const next = async (failures: number): Promise<void> => {
    const failure = await check({ ...target, clock: makeClock() }, timeoutMs)
    if (hasExited) return
    mayRedirect &&= failure !== undefined
    const count = failure === undefined || (mayRedirect && failure.isRedirected) ? 0 : failures + 1
    if (count < maxFailures) cancel = clock.setTimer(intervalMs, () => void next(count))
    else retire(`its health check failed ${maxFailures} times in a row: GET ${path} ${failure?.outcome}`)
  }
  let cancel = clock.setTimer(intervalMs, () => void next(0))
  void instance.exited.then(() => {
    hasExited = true
    cancel()
  })
}
