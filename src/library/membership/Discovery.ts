/** Validates seed addresses and throttles warnings about unreachable seeds. The core retries seeds, and the
 * transport resolves their host names on every attempt. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { Address } from "../swim/Member.ts"
import * as HostPort from "./HostPort.ts"

/** The input is not a valid `host:port` address, and `problem` explains why. Nothing changed. Fix the address before
 * retrying. */
export class InvalidAddress extends Schema.TaggedError<InvalidAddress>()("InvalidAddress", {
  text: Schema.String,
  problem: Schema.String
}) {
  override get message(): string {
    return `"${this.text}" is not an address: ${this.problem} (expected host:port, for example 10.0.0.1:7946)`
  }
}

/** A `join` would exceed the limit of 64 seeds, so none of the new seeds were contacted. Retry with fewer seeds, or
 * retry later: an existing seed can be evicted once it has been unreachable for 15 minutes. */
export class TooManySeeds extends Schema.TaggedError<TooManySeeds>()("TooManySeeds", { limit: Schema.Finite }) {
  override get message(): string {
    return `a member can have at most ${this.limit} seeds; pass fewer addresses to join`
  }
}

/** The maximum length of a DNS name. */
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

/** Parses `host:port` or `[IPv6]:port`. Port 0 is allowed only with `anyPort`. */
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
  if (!pattern.test(host)) return problem(`"${host}" is not a valid host name or IP address`)
  if (port === 0 && options.anyPort !== true) return problem("the port must not be 0")
  return Result.succeed({ host, port })
}

/** Checks whether `host` is an IP address. Host names are never gossiped. */
export const isIp = (host: string): boolean => ipv4.test(host) || (host.includes(":") && ipv6.test(host))

/** Parses a list of seeds, failing on the first invalid one. */
export const parseSeeds = (texts: ReadonlyArray<string>): Result.Result<Array<Address>, InvalidAddress> => {
  const seeds: Array<Address> = []
  for (const text of texts) {
    const parsed = parseAddress(text)
    if (Result.isFailure(parsed)) return Result.fail(parsed.failure)
    seeds.push(parsed.success)
  }
  return Result.succeed(seeds)
}

/** Limits warnings to one per minute for each unreachable seed. */
export class SeedReports {
  private readonly last = new Map<string, number>()

  /** Returns true if `seed` has not been reported in the last minute. `now` is in monotonic milliseconds. */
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
