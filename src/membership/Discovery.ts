/** Seeds: how a member finds the first others.
 *
 * Job: parses `host:port` with an error that says what is wrong with it, and reports unreachable seeds without flooding.
 * Boundary: retrying seeds (indefinitely, with backoff and jitter) is the pure core's; names are looked up by the transport
 * each time it dials, so that a name that moves is followed. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { Address } from "../swim/Member.ts"
import * as HostPort from "./HostPort.ts"

/** A text is not a `host:port` address; `problem` names the mistake. Fault: the caller or the configuration. State: unchanged.
 * Retry: useless. */
export class InvalidAddress extends Schema.TaggedError<InvalidAddress>()("InvalidAddress", {
  text: Schema.String,
  problem: Schema.String
}) {
  override get message(): string {
    return `"${this.text}" is not an address: ${this.problem} (expected host:port, for example 10.0.0.1:7946)`
  }
}

/** A `join` would exceed the number of seeds that a member keeps (`limit`, 64). Fault: the caller, or earlier seeds that still
 * answer. State: unchanged, no seed of the call is contacted. Retry: with fewer seeds, or after earlier ones have been silent
 * for a quarter of an hour. */
export class TooManySeeds extends Schema.TaggedError<TooManySeeds>()("TooManySeeds", { limit: Schema.Finite }) {
  override get message(): string {
    return `a member keeps at most ${this.limit} seeds; pass fewer addresses to join`
  }
}

/** The longest host name of DNS, and far above the longest IP address. */
const maxHostLength = 253
const hostName = /^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?\.?$/
const ipv4 = /^[0-9]{1,3}(\.[0-9]{1,3}){3}$/
const ipv6 = /^[0-9A-Fa-f:.]+(%[A-Za-z0-9]+)?$/

const problems: Record<HostPort.Problem, string> = {
  "no-colon": "the port is missing",
  "no-port": "the port is missing",
  "no-host": "the host is missing",
  "needs-brackets": "an IPv6 address needs brackets, as in [::1]:7946",
  "invalid-port": "the port is not a number",
  "port-too-large": "the port is larger than 65535"
}

/** Parses `host:port`; IPv6 hosts stand in brackets. Port 0 is only allowed with `anyPort`. */
export const parseAddress = (
  text: string,
  options: { readonly anyPort?: boolean } = {}
): Result.Result<Address, InvalidAddress> => {
  const problem = (problem: string) => Result.fail(new InvalidAddress({ text: text.slice(0, 300), problem }))
  if (text.trim() === "") return problem("it is empty")
  if (text.includes("://")) return problem("it is a URL; remove the scheme")
  const parsed = HostPort.parse(text)
  if (typeof parsed === "string") return problem(problems[parsed])
  const { host, port } = parsed
  if (host.length > maxHostLength) return problem(`the host is longer than ${maxHostLength} characters`)
  const pattern = text.startsWith("[") ? ipv6 : hostName
  if (!pattern.test(host)) return problem(`"${host}" is neither a host name nor an IP address`)
  if (port === 0 && options.anyPort !== true) return problem("the port must not be 0")
  return Result.succeed({ host, port })
}

/** Whether `host` is an IP address and no name: only those travel in gossip. */
export const isIp = (host: string): boolean => ipv4.test(host) || (host.includes(":") && ipv6.test(host))

/** Parses all seeds; the first that is wrong is reported. */
export const parseSeeds = (texts: ReadonlyArray<string>): Result.Result<Array<Address>, InvalidAddress> => {
  const seeds: Array<Address> = []
  for (const text of texts) {
    const parsed = parseAddress(text)
    if (Result.isFailure(parsed)) return Result.fail(parsed.failure)
    seeds.push(parsed.success)
  }
  return Result.succeed(seeds)
}

/** Limits the log to one line per unreachable seed and minute. */
export class SeedReports {
  private readonly last = new Map<string, number>()

  /** True when `seed` was not reported within the minute before `now` (monotonic milliseconds). */
  due(seed: string, now: number): boolean {
    const last = this.last.get(seed)
    if (last !== undefined && now - last < reportEveryMs) return false
    if (this.last.size >= reportsKept) this.last.clear()
    this.last.set(seed, now)
    return true
  }
}

const reportEveryMs = 60_000
const reportsKept = 1024
