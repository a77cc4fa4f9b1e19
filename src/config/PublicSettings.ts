/** Resolves the settings of the internet-facing listeners. PURE. */
import * as Result from "effect/Result"
import * as DomainPattern from "../domains/DomainPattern.ts"
import type { Endpoint } from "./Endpoint.ts"
import type { NodeConfig } from "./NodeConfig.ts"

export const settings = {
  public: {
    flag: "public",
    env: "SHOAL_PUBLIC",
    metavar: "[HOST]:PORT",
    description: "Serve domains to the internet over HTTP, usually on :80; implies --admin-auth required"
  },
  publicTls: {
    flag: "public-tls",
    env: "SHOAL_PUBLIC_TLS",
    metavar: "[HOST]:PORT",
    description: "Serve domains to the internet over HTTPS, usually on :443; implies --admin-auth required"
  },
  adminDomain: {
    flag: "admin-domain",
    env: "SHOAL_ADMIN_DOMAIN",
    metavar: "HOST",
    description: "Serve the admin API and the dashboard over HTTPS at this host name"
  }
} as const

interface RawValue {
  readonly text: string
  readonly from: string
}

export interface Input {
  readonly get: (key: keyof typeof settings | "adminAuth") => RawValue | undefined
  readonly parseAddress: (given: RawValue) => Result.Result<Endpoint, string>
  readonly keyed: boolean
}

type Resolved = Pick<NodeConfig, "public" | "publicTls" | "adminDomain" | "adminAuth">

/** Parses `:PORT` or `PORT`. The empty host stands for all interfaces, over both IPv4 and IPv6. */
export const parseBarePort = (text: string): Endpoint | undefined => {
  const port = Number(/^:?(\d{1,5})$/.exec(text)?.[1])
  return port <= 65_535 ? { host: "", port } : undefined
}

/** Returns the canonical form of an admin domain. */
export const parseAdminDomain = (text: string): Result.Result<string, string> =>
  Result.flatMap(
    Result.mapError(DomainPattern.parse(text), () => `"${text}" is not a host name such as admin.example.com`),
    (host) =>
      /[*/]/.test(host)
        ? Result.fail(`"${text}" must be a single host name, without a wildcard or a path`)
        : Result.succeed(host)
  )

/** Makes admin tokens mandatory on a node that has a public listener. Otherwise, loopback requests would need no token,
 * and a visitor could trick a function into calling the admin API (SSRF). */
export const secure = <C extends Resolved>(config: C): C =>
  config.public === undefined && config.publicTls === undefined ? config : { ...config, adminAuth: "required" }

export const resolve = ({ get, keyed, parseAddress }: Input): Result.Result<Resolved, string> =>
  Result.gen(function*() {
    const [plain, tls, admin, auth] = [get("public"), get("publicTls"), get("adminDomain"), get("adminAuth")]
    const either = tls ?? plain
    if (admin !== undefined && either === undefined) {
      return yield* Result.fail(`${admin.from}: the admin domain is served over HTTPS; add --public-tls :443`)
    }
    if (either !== undefined && auth?.text === "optional") {
      return yield* Result.fail(`${auth.from}: must be "required" on a node with a public listener (${either.from})`)
    }
    if (tls !== undefined && !keyed) {
      return yield* Result.fail(
        `${tls.from}: certificates are stored encrypted, so the node needs a cluster key; create one with ` +
          "`shoal key generate` and pass it with --key-file or SHOAL_KEY"
      )
    }
    const address = (given: RawValue) => {
      const bare = parseBarePort(given.text)
      return bare === undefined ? parseAddress(given) : Result.succeed(bare)
    }
    return secure({
      ...(plain && { public: yield* address(plain) }),
      ...(tls && { publicTls: yield* address(tls) }),
      ...(admin &&
        { adminDomain: yield* Result.mapError(parseAdminDomain(admin.text), (why) => `${admin.from}: ${why}`) })
    })
  })
